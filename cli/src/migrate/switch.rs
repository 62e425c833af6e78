//! `cutover` and `back`, which are the same switch in opposite directions.
//!
//! **At most one side takes writes, and a side opens only when it has every write of the other and
//! a slot for its own.** Until [`Phase::Switching`] is stored, the leader can open again. From then
//! on, the only way is forward.

use tokio::time::{Instant, timeout};

use super::args::SwitchArgs;
use super::error::{Outcome, refuse};
use super::progress::{Counter, duration};
use super::servers::Side;
use super::state::{Move, Phase, State};
use super::{check, copy, fence, inventory, verify};
use crate::output::say;

impl Move {
    /// Does all that needs no pause, and finds what would go wrong in it.
    async fn prepare_switch(&mut self, args: &SwitchArgs) -> Outcome {
        let has_way_back = !args.no_way_back;
        if (has_way_back || self.state.leader == Side::Quorate) && !args.trust_owners {
            check::owners_code(&mut self.postgres).await?;
        }
        if has_way_back && self.state.leader == Side::Postgres {
            check::paths_of_routines(&mut self.postgres, &self.options.source).await?;
        }
        self.link().resume().await?;
        self.check_schema().await?;
        let tables = self.tables(self.state.leader).await?;
        self.link().check_subscribed(&tables).await?;
        fence::check_may_close(self.link().leader).await?;
        let unfit = check::without_equality(&mut self.postgres, &tables).await?;
        if has_way_back && self.state.leader == Side::Postgres && !unfit.is_empty() {
            let unfit = unfit.join(", ");
            return refuse(format!("the way back needs a primary key in {unfit}; see `check`"));
        }
        if !args.trust_rows || self.check_no_row_is_missed().await.is_err() {
            let mut followed = self.tables(Side::Postgres).await?;
            followed.retain(inventory::Table::is_publishable);
            if !verify::all_are_equal(self, followed).await? {
                let follower = self.state.leader.other();
                return refuse(format!(
                    "{follower} has other rows; `follow --accept-schema` copies them"
                ));
            }
        }
        let options = self.options.clone();
        let mut reverse = self.reverse_link();
        reverse.remove().await?;
        if has_way_back {
            check::identities(reverse.leader, &tables).await?;
            if reverse.follower.side() == Side::Postgres {
                reverse.rehearse(&options).await?;
            }
            reverse.publish(&tables).await?;
            reverse
                .subscribe(&options, "create_slot = false, enabled = false, copy_data = false")
                .await?;
        }
        let mut link = self.link();
        link.catch_up().await?;
        inventory::refresh_views(link.leader, link.follower).await?;
        verify::differing_views(self, "it has been refreshed on the side that follows").await?;
        verify::name_left_out(self).await?;
        // PostgreSQL creates a slot only after its open transactions, which may take long.
        if has_way_back {
            self.reverse_link().create_slot().await?;
        }
        self.link().catch_up().await.map(drop)
    }

    /// Stops the leader's writes, and gives the follower all of them.
    async fn drain(&mut self, args: &SwitchArgs) -> Outcome {
        let mut link = self.link();
        fence::close(link.leader).await?;
        let late = format!("{} has not got the last change in time", link.follower.side());
        timeout(args.timeout, link.wait_for_present()).await.or_else(|_| refuse(late))??;
        self.check_no_row_is_missed().await?;
        self.check_schema().await?;
        let tables = self.tables(self.state.leader).await?;
        self.link().check_subscribed(&tables).await?;
        let [leader, follower] = self.sides();
        for table in tables.iter().filter(|table| table.is_unlogged && !table.is_partitioned) {
            let mut writer = follower.writer_of(table).await?;
            writer.run(&format!("DELETE FROM {}", table.without_children())).await?;
            copy::relay(leader, &mut writer, table, &Counter::default()).await?;
        }
        inventory::carry_sequences(leader, follower).await?;
        if let Some((name, _)) = inventory::differing_sequences(leader, follower).await?.first() {
            return refuse(format!(
                "the sequence {name} still moves; end the sessions that use it"
            ));
        }
        match self.state.has_way_back {
            true => self.reverse_link().skip_to_present().await,
            false => Ok(()),
        }
    }

    /// The move with new sessions, because these may be in the middle of a statement. `None` if
    /// another command has gone on with it meanwhile.
    async fn reopened(self) -> Outcome<Option<Self>> {
        let Self { options, state, postgres, quorate, .. } = self;
        drop([postgres, quorate]);
        Ok(Some(Self::open(&options, true).await?).filter(|again| again.state == state))
    }

    /// Lets the leader take writes again.
    pub async fn give_up_switch(&mut self) -> Outcome {
        // The phase is stored again, which fails if an earlier attempt has gone further.
        self.enter(Phase::Stopping).await?;
        fence::open(self.link().leader).await?;
        self.enter(Phase::Following).await?;
        self.reverse_link().remove().await?;
        say!("The switch is given up, and {} takes writes again.", self.state.leader);
        Ok(())
    }

    /// Turns the replication round, and opens the follower.
    async fn turn(&mut self) -> Outcome<Instant> {
        self.link().unsubscribe().await?;
        let has_way_back = self.state.has_way_back;
        let mut reverse = self.reverse_link();
        fence::open(reverse.leader).await?;
        let opened_at = Instant::now();
        if has_way_back {
            reverse.resume().await?;
        }
        self.link().remove().await?;
        let phase = if has_way_back { Phase::Following } else { Phase::Done };
        let leader = self.state.leader.other();
        self.store(State { phase, leader, settled_rows: 0, ..self.state.clone() }).await?;
        Ok(opened_at)
    }
}

/// Makes a side the leader. `stopped_at` keeps the start of the pause across attempts.
pub async fn run(args: &SwitchArgs, to: Side, stopped_at: &mut Option<Instant>) -> Outcome<u8> {
    let mut this = Move::open(&args.servers, true).await?;
    if this.state.leader == to
        && this.state.is_live
        && [Phase::Following, Phase::Done].contains(&this.state.phase)
    {
        say!("{}", this.next_command());
        return Ok(0);
    }
    if this.state.leader == to || !(Phase::Following..=Phase::Switching).contains(&this.state.phase)
    {
        return refuse(this.next_command());
    }
    if this.state.phase == Phase::Following {
        let has_way_back = !args.no_way_back;
        say!("Preparing the switch. {} still takes writes.", this.state.leader);
        if let Err(error) = this.prepare_switch(args).await {
            // A slot that nobody reads would keep the log.
            if let Some(mut this) = this.reopened().await? {
                this.reverse_link().remove().await?;
            }
            return Err(error);
        }
        this.store(State { phase: Phase::Stopping, has_way_back, ..this.state.clone() }).await?;
    }
    let stopped_at = *stopped_at.get_or_insert_with(Instant::now);
    if this.state.phase == Phase::Stopping {
        say!("Stopping the writes to {}.", this.state.leader);
        match this.drain(args).await {
            Ok(()) => this.enter(Phase::Switching).await?,
            Err(error) if error.may_pass() => return Err(error),
            Err(error) => {
                if let Some(mut this) = this.reopened().await? {
                    this.give_up_switch().await?;
                }
                return Err(error);
            }
        }
    }
    let pause = this.turn().await? - stopped_at;
    say!("Writes were paused for {}. {}", duration(pause.as_secs_f64()), this.next_command());
    Ok(0)
}
