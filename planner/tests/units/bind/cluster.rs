//! Commands about nodes and ranges.

use quorate_commands::{Checked, ClusterCommand, JobAction, SplitTarget, StatementKind, parse};
use quorate_types::error::{SqlResult, SqlState};
use quorate_types::names::QualifiedName;

fn command(sql: &str) -> SqlResult<ClusterCommand> {
    match parse(sql)?.remove(0).kind {
        StatementKind::Cluster(command) => Ok(command),
        other => panic!("{sql}: {other:?}"),
    }
}

#[test]
fn nodes_and_ranges_are_shown_and_changed() {
    let of = |target| ClusterCommand::ShowRanges(target);
    let table = SplitTarget::Table(QualifiedName::public("t"));
    let index = SplitTarget::Index(QualifiedName::unqualified("I"));
    for (sql, wanted) in [
        ("SHOW NODES", ClusterCommand::ShowNodes),
        ("show ranges;", of(None)),
        ("SHOW RANGES FROM TABLE public.t", of(Some(table))),
        ("SHOW RANGES FROM INDEX \"I\"", of(Some(index))),
        ("SHOW MOVES", ClusterCommand::ShowMoves),
        ("EXPLAIN REBALANCE", ClusterCommand::ExplainRebalance),
        ("REBALANCE", ClusterCommand::Rebalance(None)),
        (
            "REBALANCE TABLE t",
            ClusterCommand::Rebalance(Some(SplitTarget::Table(QualifiedName::unqualified("t")))),
        ),
        ("CHECK CLUSTER", ClusterCommand::Check(Checked::Cluster)),
        ("check table t", ClusterCommand::Check(Checked::Table(QualifiedName::unqualified("t")))),
        ("SHOW JOBS", ClusterCommand::ShowJobs),
        ("SHOW RATES", ClusterCommand::ShowRates),
        ("EXPLAIN STATEMENT 7", ClusterCommand::ExplainStatement(7)),
        ("CANCEL JOB 7", ClusterCommand::Job(JobAction::Cancel, 7)),
        ("FREE DROPPED STORAGE", ClusterCommand::FreeDroppedStorage { force: false }),
        ("PAUSE MOVES", ClusterCommand::PauseMoves(true)),
        ("resume moves", ClusterCommand::PauseMoves(false)),
        (
            "ALTER RANGE 7 RELOCATE TO (1, 2, 5)",
            ClusterCommand::Relocate { range: 7, nodes: vec![1, 2, 5] },
        ),
        ("alter range 7 relocate to 3,1", ClusterCommand::Relocate { range: 7, nodes: vec![3, 1] }),
        (
            "ALTER RANGE 7 TRANSFER LEADER TO 2",
            ClusterCommand::TransferLeader { range: 7, node: 2 },
        ),
        ("DRAIN NODE 3", ClusterCommand::Drain(3)),
        ("DECOMMISSION NODE 3", ClusterCommand::Decommission { node: 3, dry_run: false }),
        ("DECOMMISSION NODE 3 DRY RUN", ClusterCommand::Decommission { node: 3, dry_run: true }),
        ("RECOMMISSION NODE 3", ClusterCommand::Recommission(3)),
    ] {
        assert_eq!(command(sql), Ok(wanted), "{sql}");
    }
}

#[test]
fn what_is_not_whole_is_refused() {
    for sql in [
        "ALTER RANGE x RELOCATE TO (1)",
        "ALTER RANGE 7 RELOCATE TO ()",
        "ALTER RANGE 7 RELOCATE TO (1",
        "ALTER RANGE 7",
        "DECOMMISSION NODE",
        "DECOMMISSION 3",
        "DRAIN NODE -3",
        "SHOW RANGES FROM t",
        "SHOW NODES 3",
        "REBALANCE TABLE",
        "PAUSE JOB",
    ] {
        let error = parse(sql).expect_err(sql);
        assert_eq!(error.sqlstate, SqlState::SYNTAX_ERROR, "{sql}: {error:?}");
    }
    let twice = parse("ALTER RANGE 7 RELOCATE TO (1, 1)").expect_err("node 1 twice");
    assert_eq!(twice.sqlstate, SqlState::INVALID_PARAMETER_VALUE);
}
