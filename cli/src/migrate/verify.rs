//! `verify`: compares all rows of both sides at the same point of the leader's history.

use quorate_client::queries::literal;
use quorate_gateway::replication::position::{Group, Lsn};
use quorate_planner::functions::transactions::snapshot_name;

use super::args::{ServerArgs, matches};
use super::copy::{Queue, in_parallel};
use super::digests::{self, Comparison, Difference};
use super::error::{Outcome, refuse};
use super::inventory::{self, Table};
use super::link::{self, Link};
use super::progress::{Counter, Progress, Unit};
use super::schema::listed;
use super::servers::{Session, Side};
use super::state::{Move, Phase};
use crate::output::say;

/// The name of a snapshot, and the session that keeps it.
type Held = (Session, String);

/// Lets Quorate stop exactly at a snapshot of PostgreSQL.
async fn behind_postgres(link: &mut Link<'_>) -> Outcome<[Held; 2]> {
    // It pauses first, so it cannot be past the snapshot.
    link.stop_at(Some(Lsn(1))).await?;
    let mut server = link.leader.server.clone();
    server.target = server.target.with_default("replication", "database");
    let mut exporter = server.connect().await?;
    let slot = format!("{}_{}", link.name, exporter.wire.process_id());
    let create =
        format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT");
    let row = exporter.row(&create).await?;
    let mut holder = link.leader.server.connect_at(row.text(2)).await?;
    let snapshot = holder.row("SELECT pg_export_snapshot()").await?.text(0).to_owned();
    exporter.wire.close().await;
    link.pause_at(link::position(row.text(1))).await?;
    Ok([(holder, snapshot), link.follower.server.export_snapshot().await?])
}

/// Stops PostgreSQL's worker anywhere, and reads Quorate as of that position.
async fn behind_quorate(link: &mut Link<'_>) -> Outcome<[Held; 2]> {
    link.follower.run(&format!("ALTER SUBSCRIPTION {} DISABLE", link.name)).await?;
    let name = literal(&link.name);
    let running = format!("SELECT pid FROM pg_stat_subscription WHERE subname = {name}");
    while link.follower.row(&running).await?.get(0).is_some() {
        tokio::time::sleep(link::POLL_INTERVAL).await;
    }
    let applied = format!(
        "SELECT remote_lsn FROM pg_replication_origin_status, pg_subscription AS s
         WHERE external_id = 'pg_' || s.oid AND subname = {name}"
    );
    let applied = link::position(link.follower.row(&applied).await?.text(0));
    let snapshot = snapshot_name(Group::before(applied.max(link.confirmed().await?)).last().0);
    let holder = link.leader.server.connect_at(&snapshot).await?;
    Ok([link.follower.server.export_snapshot().await?, (holder, snapshot)])
}

/// Snapshots of PostgreSQL and of Quorate that should have the same rows.
async fn snapshots(this: &mut Move) -> Outcome<[Held; 2]> {
    if this.state.phase == Phase::Done {
        let postgres = this.postgres.server.export_snapshot().await?;
        return Ok([postgres, this.quorate.server.export_snapshot().await?]);
    }
    let mut link = this.link();
    link.resume().await?;
    link.catch_up().await?;
    let held = match link.leader.side() {
        Side::Postgres => behind_postgres(&mut link).await,
        Side::Quorate => behind_quorate(&mut link).await,
    };
    link.resume().await?;
    held
}

fn report(table: &Table, Comparison { rows, keys, has_more }: &Comparison) {
    say!("{}: DIFFERS; {} rows in PostgreSQL, {} in Quorate", table.label, rows[0], rows[1]);
    let names = table.columns.iter().filter(|column| column.is_key).map(|column| &*column.name);
    let names = Vec::from_iter(names).join(", ");
    let names = if names.is_empty() { String::from("row") } else { format!("({names}) =") };
    for (key, difference) in keys {
        let words = match difference {
            Difference::OnlyFirst => "is missing in Quorate",
            Difference::OnlySecond => "is only in Quorate",
            Difference::Values => "has other values",
        };
        say!("  {names} ({}) {words}", key.replace(char::is_control, "?"));
    }
    if *has_more {
        say!("  and more");
    }
}

/// Compares some tables of the source, prints the result, and returns those that differ.
pub async fn differing(this: &mut Move, mut tables: Vec<Table>) -> Outcome<Vec<Table>> {
    if tables.is_empty() {
        return Ok(tables);
    }
    let total = inventory::estimate(&mut this.postgres, &mut tables).await?;
    let held = snapshots(this).await?;
    say!("Comparing about {} of rows.", crate::output::bytes(total));
    let jobs = tables.len().min(this.options.jobs.into());
    let queue = Queue::new(tables);
    let progress = Progress::begin("comparing", total, Unit::Bytes);
    let mut tasks = Vec::new();
    for _ in 0..jobs {
        let mut postgres = held[0].0.server.connect_at(&held[0].1).await?;
        let mut quorate = held[1].0.server.connect_at(&held[1].1).await?;
        let queue = queue.clone();
        let done = progress.done.clone();
        tasks.push(async move {
            let mut results = Vec::new();
            while let Some(table) = queue.next() {
                let result = digests::compare([&mut postgres, &mut quorate], &table, &done).await;
                results.push((result.map_err(|error| error.about(&table.label))?, table));
            }
            Ok(results)
        });
    }
    let mut results = Vec::from_iter(in_parallel(tasks).await?.into_iter().flatten());
    drop(progress);
    results.sort_by(|one, other| one.1.label.cmp(&other.1.label));
    let count = results.len();
    let rows = results.iter().map(|(found, _)| found.rows[0]).sum::<u64>();
    results.retain(|(comparison, _)| !comparison.is_equal());
    results.iter().for_each(|(comparison, table)| report(table, comparison));
    match results.len() {
        0 => say!("All {count} tables are equal, with {rows} rows."),
        differing => say!("{differing} of {count} tables differ."),
    }
    Ok(results.into_iter().map(|(_, table)| table).collect())
}

/// Like [`differing`] for all tables that are followed. If they are equal, no missed row counts.
pub async fn all_are_equal(this: &mut Move, tables: Vec<Table>) -> Outcome<bool> {
    if this.state.phase != Phase::Following {
        return Ok(differing(this, tables).await?.is_empty());
    }
    let missing = this.link().missing_rows().await?;
    let are_equal = differing(this, tables).await?.is_empty();
    if are_equal {
        this.settle_rows(missing).await?;
    }
    Ok(are_equal)
}

/// Prints the materialized views that differ, with a remark. Returns their count.
pub async fn differing_views(this: &mut Move, remark: &str) -> Outcome<usize> {
    let options = this.with_left_out().await?;
    let filled = inventory::filled_views(&mut this.quorate).await?;
    let mut count = 0;
    for view in inventory::filled_views(&mut this.postgres).await? {
        let object = format!("MATERIALIZED VIEW {}", view.label);
        if options.skips(&object) || matches(&this.options.accept, &object) {
            continue;
        }
        let sides = [&mut this.postgres, &mut this.quorate];
        if filled.iter().all(|here| here.label != view.label)
            || !digests::compare(sides, &view, &Counter::default()).await?.is_equal()
        {
            say!("{object}: DIFFERS; {remark}");
            count += 1;
        }
    }
    Ok(count)
}

/// Prints the sequences that differ, and returns their count.
async fn differing_sequences(this: &mut Move) -> Outcome<usize> {
    let mut found = inventory::differing_sequences(&mut this.postgres, &mut this.quorate).await?;
    found.retain(|(name, _)| !matches(&this.options.accept, &format!("SEQUENCE {name}")));
    if this.state.phase == Phase::Done {
        for (name, [there, here]) in &found {
            say!("SEQUENCE {name}: DIFFERS; {there} in PostgreSQL, {here} in Quorate");
        }
    } else if !found.is_empty() {
        let names = listed(found.iter().map(|(name, _)| name.as_str()));
        say!("These sequences differ until a switch carries them: {names}.");
    }
    Ok(found.len())
}

/// Prints the objects that Quorate lacks on purpose.
pub async fn name_left_out(this: &mut Move) -> Outcome {
    let all = this.left_out().await?;
    let (tables, others): (Vec<_>, Vec<_>) =
        all.iter().map(String::as_str).partition(|object| object.starts_with("TABLE "));
    tables.iter().for_each(|table| say!("{table}: left out; Quorate has none of its rows"));
    if !others.is_empty() {
        say!("These objects are left out: {}.", listed(others));
    }
    Ok(())
}

/// `quorate migrate verify`
pub async fn run(options: &ServerArgs) -> Outcome<u8> {
    let mut this = Move::open(options, true).await?;
    if ![Phase::Following, Phase::Done].contains(&this.state.phase) {
        return refuse(this.next_command());
    }
    this.check_same_tables().await?;
    let mut tables = this.tables(Side::Postgres).await?;
    for table in tables.extract_if(.., |table| table.is_unlogged && this.state.phase != Phase::Done)
    {
        say!("{}: not compared; an unlogged table is copied at each switch", table.label);
    }
    let are_equal = all_are_equal(&mut this, tables).await?;
    name_left_out(&mut this).await?;
    let is_final = this.state.phase == Phase::Done;
    let remark = if is_final { "refresh it on both sides" } else { "a switch refreshes it" };
    let others = differing_views(&mut this, remark).await? + differing_sequences(&mut this).await?;
    Ok(u8::from(!are_equal || is_final && others > 0))
}
