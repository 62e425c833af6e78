//! `follow`, `status` and `finish`.

use std::collections::BTreeSet;

use super::args::ServerArgs;
use super::dump::{Section, Step};
use super::error::{Outcome, refuse};
use super::link::{self, POLL_INTERVAL};
use super::progress::{Progress, Unit, duration};
use super::servers::Side;
use super::state::{self, Move, Phase, State};
use super::{SCHEMA, check, definitions, fence, inventory, verify};
use crate::output::{self, say};

impl Move {
    /// What the operator has to run to go on.
    pub fn next_command(&self) -> String {
        let switch = if self.state.leader == Side::Postgres { "cutover" } else { "back" };
        match self.state.phase {
            Phase::Tables => "The rows are not copied yet; go on with `copy` or `follow`.".into(),
            Phase::Rows | Phase::Indexes => {
                let command = if self.state.is_live { "follow" } else { "copy" };
                format!("The copy is not complete; go on with `{command}`.")
            }
            Phase::Following => format!(
                "{} takes the writes, and {} follows it.",
                self.state.leader,
                self.state.leader.other()
            ),
            Phase::Stopping => format!(
                "A switch was interrupted, and no side may take writes; complete it with \
                 `{switch}`, or give it up with `follow`."
            ),
            Phase::Switching => format!("A switch was interrupted; complete it with `{switch}`."),
            Phase::Done => {
                format!("{} takes the writes, and nothing is replicated.", self.state.leader)
            }
        }
    }

    /// Lets a subscription copy the tables. It applies no changes until the indexes exist.
    async fn subscribe_and_copy(&mut self) -> Outcome {
        fence::default_to_read_only(&mut self.quorate).await?;
        let mut tables = self.tables(Side::Postgres).await?;
        tables.retain(inventory::Table::is_publishable);
        let total = inventory::estimate(&mut self.postgres, &mut tables).await?;
        let options = self.options.clone();
        let mut link = self.link();
        if !link.is_subscribed().await? {
            link.drop_slot().await?;
            link.publish(&tables).await?;
            link.subscribe(&options, "stop_lsn = '0/1'").await?;
        }
        // The error of an earlier run is tried again.
        if link.subscription().await.is_err() {
            link.follower.run(&format!("ALTER SUBSCRIPTION {} ENABLE", link.name)).await?;
        }
        let progress = Progress::begin("rows", total, Unit::Bytes);
        let mut shown = String::new();
        loop {
            let row = link.subscription().await?;
            if row.count(1) == 0 {
                drop(progress);
                say!("rows: {} tables, about {}", tables.len(), output::bytes(total));
                return Ok(());
            }
            if let Some(error) = row.get(4).filter(|error| *error != shown) {
                eprintln!("the subscription tries again after {error}");
                error.clone_into(&mut shown);
            }
            progress.set(row.count(2));
            tokio::time::sleep(POLL_INTERVAL * 4).await;
        }
    }

    /// Applies the changes up to the present. The tables then have the rows of one moment, even if
    /// they come from several snapshots, and with the repairs that an earlier error has asked for.
    async fn pause_at_present(&mut self) -> Outcome {
        let present = self.postgres.row("SELECT pg_current_wal_flush_lsn()").await?;
        self.link().pause_at(link::position(present.text(0))).await
    }

    async fn build_indexes(&mut self, steps: &[Step]) -> Outcome {
        match self.create(steps, Section::Indexes).await {
            // The changes wait for the indexes if they can, because some find their rows by one.
            Err(error) if error.is_about_rows() => {
                self.pause_at_present().await.map_err(|_| error)?;
                self.create(steps, Section::Indexes).await?;
            }
            done => done?,
        }
        self.pause_at_present().await?;
        self.complete_schema(steps).await?;
        fence::close(&mut self.quorate).await
    }

    /// Goes on after a schema change that the operator has made on both sides. A change can replace
    /// or rewrite rows without sending them, so the tables that it touches are compared.
    async fn accept_schema(&mut self) -> Outcome {
        self.check_same_tables().await?;
        self.check_definitions().await?;
        let tables = self.tables(self.state.leader).await?;
        let steps = self.dumper().await?.steps().await?;
        let changed = self.changed_objects(&steps).await?;
        let mut link = self.link();
        check::identities(link.leader, &tables).await?;
        fence::close(link.follower).await?;
        let stale = link.unfollowed(&tables).await?;
        link.republish(&tables, &stale).await?;
        let missing = self.link().missing_rows().await?;
        // A rewrite in Quorate leaves no trace, and a missing row may be one of any table.
        let compares_all = self.state.leader == Side::Quorate
            || changed.is_empty()
            || missing > self.state.settled_rows;
        let mut touched = self.tables(Side::Postgres).await?;
        touched.retain(|table| {
            let names_it =
                |object: &String| format!("{object} ").contains(&format!(" {} ", table.label));
            // A type can change the values of any table.
            let is_type = |object: &String| object.starts_with("TYPE ");
            let may_differ = compares_all || changed.iter().any(|of| names_it(of) || is_type(of));
            table.is_publishable() && may_differ
        });
        let differing = verify::differing(self, touched).await?;
        if !differing.is_empty() {
            let stale = BTreeSet::from_iter(differing.iter().map(|table| table.label.clone()));
            self.link().republish(&tables, &stale).await?;
            if !verify::differing(self, differing).await?.is_empty() {
                return refuse("a new copy differs too, so the two sides have other definitions");
            }
        }
        self.settle_rows(missing).await?;
        self.record_schema(&steps).await
    }

    /// Records that all rows were equal after the subscription had missed so many.
    pub async fn settle_rows(&mut self, settled_rows: u64) -> Outcome {
        self.store(State { settled_rows, ..self.state.clone() }).await
    }

    /// Checks that the subscription has missed no row since they were all found equal.
    pub async fn check_no_row_is_missed(&mut self) -> Outcome {
        match self.link().missing_rows().await?.saturating_sub(self.state.settled_rows) {
            0 => Ok(()),
            count => refuse(format!(
                "Quorate has found no row for {count} changes, so its rows may differ. `verify` \
                 compares them, and `follow --accept-schema` copies those tables anew."
            )),
        }
    }

    /// Checks that the follower gets all that the leader's schema holds.
    pub async fn check_schema(&mut self) -> Outcome {
        let steps = self.dumper().await?.steps().await?;
        self.check_unchanged(&steps).await?;
        self.check_same_tables().await?;
        self.check_definitions().await?;
        match self.options.source.skips("LARGE OBJECTS") {
            true => Ok(()),
            false => check::large_objects(self.link().leader).await,
        }
    }
}

/// `quorate migrate follow`
pub async fn run(options: &ServerArgs, tables_only: bool, accepts_schema: bool) -> Outcome<u8> {
    let (mut this, steps) = Move::with_tables(options, true).await?;
    if tables_only {
        say!("The tables exist. Change them as you like, then run `follow` again.");
        return Ok(0);
    }
    this.begin_rows(true).await?;
    if this.state.phase == Phase::Rows {
        this.subscribe_and_copy().await?;
        this.enter(Phase::Indexes).await?;
    }
    if this.state.phase == Phase::Indexes {
        this.build_indexes(&steps).await?;
        this.enter(Phase::Following).await?;
        let source = definitions::read(&mut this.postgres).await?;
        let present = this.dumper().await?.steps().await?;
        if this.changed_objects(&present).await?.is_empty() {
            this.agree(&source).await?;
        }
    }
    if this.state.phase == Phase::Stopping {
        this.give_up_switch().await?;
    }
    if this.state.phase != Phase::Following {
        return refuse(this.next_command());
    }
    // A switch that was killed while it prepared has left its slot.
    this.reverse_link().remove().await?;
    this.link().resume().await?;
    if accepts_schema {
        this.accept_schema().await?;
    }
    this.check_schema().await?;
    let tables = this.tables(this.state.leader).await?;
    this.link().check_subscribed(&tables).await?;
    this.link().catch_up().await?;
    this.check_no_row_is_missed().await?;
    say!("{} It has caught up.", this.next_command());
    Ok(0)
}

/// `quorate migrate status`
pub async fn status(options: &ServerArgs) -> Outcome<u8> {
    let mut this = Move::open(options, false).await?;
    say!("{}", this.next_command());
    if this.state.phase != Phase::Following {
        return Ok(matches!(this.state.phase, Phase::Stopping | Phase::Switching).into());
    }
    let checking = async {
        this.check_schema().await?;
        let tables = this.tables(this.state.leader).await?;
        let mut link = this.link();
        if link.follower.side() == Side::Quorate && link.subscription().await?.text(0) == "paused" {
            return refuse("the subscription is paused; `follow` resumes it");
        }
        link.check_subscribed(&tables).await?;
        let began = tokio::time::Instant::now();
        link.wait_for_present().await?;
        let behind = began.elapsed();
        this.check_no_row_is_missed().await.map(|()| behind)
    };
    match checking.await {
        Ok(behind) => say!("It is at most {} behind.", duration(behind.as_secs_f64())),
        Err(error) if error.may_pass() => return Err(error),
        Err(error) => {
            say!("But {error}");
            return Ok(1);
        }
    }
    Ok(0)
}

/// A finished move leaves its database, and no trace there.
async fn nothing_to_finish(options: &ServerArgs) -> Outcome<u8> {
    let [_, target] = state::servers(options)?;
    if state::enter(&target).await?.is_none() {
        return refuse(format!("Quorate has no database \"{}\"", target.target.database));
    }
    say!("No move into this database is under way, so nothing is left to finish.");
    Ok(0)
}

/// `quorate migrate finish`
pub async fn finish(options: &ServerArgs) -> Outcome<u8> {
    let Some(mut this) = Move::find(options, true).await? else {
        return nothing_to_finish(options).await;
    };
    if [Phase::Stopping, Phase::Switching].contains(&this.state.phase) {
        return refuse(this.next_command());
    }
    this.enter(Phase::Done).await?;
    if this.state.is_live {
        this.link().remove().await?;
        this.reverse_link().remove().await?;
        this.link().drop_role_on(Side::Quorate).await?;
    }
    match (this.state.leader, this.state.is_live) {
        (Side::Postgres, _) => say!("The move is given up. Drop the new database in Quorate."),
        (Side::Quorate, is_live) => {
            this.quorate.run(&format!("DROP SCHEMA {SCHEMA} CASCADE")).await?;
            say!(
                "The move is finished.{}",
                if is_live { " PostgreSQL stays closed for writes." } else { "" }
            );
        }
    }
    Ok(0)
}

/// `quorate migrate finish --without-source`
pub async fn finish_alone(options: &ServerArgs) -> Outcome<u8> {
    let has_moved = |state: &State| {
        state.leader == Side::Quorate && matches!(state.phase, Phase::Following | Phase::Done)
    };
    let Some(found) = state::find_alone(options).await? else {
        return nothing_to_finish(options).await;
    };
    let Some((mut quorate, State { name, .. })) = has_moved(&found.1).then_some(found) else {
        return refuse("only a move that has been cut over can be finished without its source");
    };
    // The lost side would be the follower. In its place, this session finds no subscription.
    let mut stand_in = quorate.server.connect().await?;
    let mut link = link::Link { name, leader: &mut quorate, follower: &mut stand_in };
    link.remove().await?;
    link.drop_role_on(Side::Quorate).await?;
    quorate.run(&format!("DROP SCHEMA {SCHEMA} CASCADE")).await?;
    say!("The move is finished.");
    Ok(0)
}
