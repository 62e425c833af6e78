//! `quorate admin recover`: shows what a lost majority costs, and goes on without it.

use std::sync::Arc;

use quorate_planner::row::table_spans::tables_between;
use quorate_proto::{NodeService, RemoteNode, pb};
use quorate_recovery::{Dial, Recovery, RecoveryError};
use quorate_txn::keys::{Pretty, next_key};

use crate::output::{self, bytes, say, table};

fn list(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

/// The spans of a plan, and the transactions that it may leave half applied.
pub fn describe(plan: &pb::RecoveryPlan, tables: &[pb::TableSpan]) -> String {
    let key = |key: &[u8], none: &str| match key.is_empty() {
        true => none.to_owned(),
        false => Pretty(key).to_string(),
    };
    let row = |range: &pb::RecoveredRange| {
        let descriptor = range.descriptor.clone().unwrap_or_default();
        let loss =
            if range.source.is_some() { "its last commits may be lost" } else { "ALL ROWS LOST" };
        vec![
            descriptor.range_id.to_string(),
            match tables {
                [] => format!(
                    "{} to {}",
                    key(&descriptor.start, "(first)"),
                    key(&descriptor.end, "(last)")
                ),
                _ => tables_between(tables, &descriptor.start, &descriptor.end),
            },
            list(&Vec::from_iter(descriptor.replicas.iter().map(|replica| replica.node_id))),
            bytes(range.source.as_ref().map_or(0, |source| source.bytes)),
            loss.to_owned(),
        ]
    };
    let head =
        ["range", if tables.is_empty() { "keys" } else { "tables" }, "from node", "bytes", "loss"];
    let mut text = table(&head, plan.ranges.iter().map(row).collect());
    if !plan.doubtful.is_empty() {
        let row = |txn: &pb::TransactionKey| {
            let id = quorate_proto::TxnId::from_bytes(&txn.txn_id);
            let name = tables_between(tables, &txn.key, &next_key(&txn.key));
            vec![
                id.map(|id| id.to_string()).unwrap_or_default(),
                name,
                Pretty(&txn.key).to_string(),
            ]
        };
        text += "\nThese transactions may have committed, but lack a record or a lock. They are \
                 rolled back as far as possible, and may stay half applied:\n";
        text += &table(
            &["transaction", "table", "missing at"],
            plan.doubtful.iter().map(row).collect(),
        );
    }
    text
}

/// Prints the plan, and carries it out if the operator has named the lost nodes. Returns whether
/// anything was recovered.
///
/// # Errors
/// [`RecoveryError`]
pub async fn run(rpc_addr: &str, lost: &[u64]) -> Result<bool, RecoveryError> {
    let dial: Arc<Dial> = Arc::new(|node: &pb::NodeInfo| {
        Some(Arc::new(RemoteNode::new(node.rpc_addr.clone())) as Arc<dyn NodeService>)
    });
    let first = pb::NodeInfo { rpc_addr: rpc_addr.to_owned(), ..pb::NodeInfo::default() };
    let recovery = Recovery::survey(&first, dial).await?;
    let silent = list(&recovery.silent());
    say!("nodes that answer: {}", list(&recovery.survivors()));
    say!("nodes that do not: {}", if silent.is_empty() { "none" } else { &silent });
    let tables = recovery.table_spans().await;
    let plan = match lost {
        [] => recovery.preview(),
        lost => recovery.carry_out(lost).await?,
    };
    if plan.ranges.is_empty() {
        say!("Every range has a majority. DECOMMISSION NODE removes a node that will not return.");
        return Ok(false);
    }
    output::print(format_args!("\n{}\n", describe(&plan, &tables)));
    match lost {
        [] => say!(
            "Nothing was changed. If a silent node can be started again, do that instead: it loses \
             nothing.\nOtherwise make sure that these nodes stay stopped, and run:\n\n    \
             quorate admin recover --rpc-addr {rpc_addr} --lost {}\n\n\
             All other nodes then restart once.",
            list(&plan.lost)
        ),
        _ => say!(
            "The cluster serves again. These ranges may have only one replica: add nodes, and make \
             a backup.\nChecking indexes and foreign keys:"
        ),
    }
    Ok(!lost.is_empty())
}
