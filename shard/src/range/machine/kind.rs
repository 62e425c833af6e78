//! Tells the kind of an encoded command without decoding it.

use prost::encoding::{DecodeContext, decode_key, skip_field};

/// The fields of `Command` that come before its body.
const HEADER: [u32; 2] = [1, 2];
/// The bodies that change only rows, locks and records: prepare, commit, verdict, close, resolve
/// and the drop of a record.
const OF_TRANSACTIONS: std::ops::RangeInclusive<u32> = 3..=8;

/// Whether a command is a step of a transaction.
pub(super) fn is_of_transaction(mut command: &[u8]) -> bool {
    while let Ok((field, wire_type)) = decode_key(&mut command) {
        if !HEADER.contains(&field) {
            return OF_TRANSACTIONS.contains(&field);
        }
        if skip_field(wire_type, field, &mut command, DecodeContext::default()).is_err() {
            break;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use quorate_proto::pb::{self, command::Body};

    use super::*;

    #[test]
    fn only_the_steps_of_transactions_are_told_as_such() {
        let is_step = |body| {
            let command = pb::Command { term: 7, epoch_version: 300, body, ..Default::default() };
            is_of_transaction(&command.encode_to_vec())
        };
        assert!(is_step(Some(Body::Prepare(pb::PrepareCommand::default()))));
        assert!(is_step(Some(Body::Commit(pb::CommitCommand::default()))));
        assert!(is_step(Some(Body::DropRecord(pb::DropRecordCommand::default()))));
        assert!(!is_step(Some(Body::RaiseFloors(pb::RaiseFloorsCommand::default()))));
        assert!(!is_step(Some(Body::Split(pb::SplitCommand::default()))));
        assert!(!is_step(None) && !is_of_transaction(&[]) && !is_of_transaction(&[8, 0x80]));
    }
}
