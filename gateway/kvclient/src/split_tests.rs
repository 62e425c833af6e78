//! Reads of many keys just after a split, when the meta range knows only one half.

use bytes::Bytes;
use quorate_catalog::kv::KvTxn as _;
use quorate_proto::pb;

use super::Txn;
use super::tests::{cluster, write};

/// For the right half the meta range then returns the old range, clipped, with the id of the left
/// half. The left half would refuse a request for keys of both forever.
#[tokio::test]
async fn keys_of_both_halves_are_read_while_the_meta_range_knows_one() {
    let (node, kv) = cluster();
    write(&kv, &["a", "z"], "1").await.unwrap();
    let whole = kv.sender().route(b"z").await.expect("there is one range");
    node.split(b"m");
    let cut = pb::RangeDescriptor { start: Bytes::from("m"), ..(*whole.range).clone() };
    *node.old_route.lock() =
        Some(pb::RangeRoute { descriptor: Some(cut), leader_node_id: whole.leader_node_id });
    let txn = Txn::begin(kv.clone(), true);
    let values = txn.get(vec![Bytes::from("a"), Bytes::from("z")]).await.unwrap();
    assert_eq!(values, [Some(Bytes::from("1")), Some(Bytes::from("1"))]);
}
