//! The encoding of Raft messages. The data of large entries is not copied on the way.

use bytes::Bytes;
use protobuf::Message as _;
use quorate_proto::pb;
use raft::eraftpb::Message;

use super::config::FRAME_BYTES_MAX;

/// A message of this size takes most of its frame.
const SLICED_BYTES_MIN: usize = FRAME_BYTES_MAX / 2;

/// Moves the data of a large message's entries out of it.
pub(super) fn take_entry_data(message: &mut Message) -> Vec<Bytes> {
    let is_large = message.entries.iter().any(|entry| entry.data.len() >= SLICED_BYTES_MIN);
    match is_large {
        true => message.entries.iter_mut().map(|entry| std::mem::take(&mut entry.data)).collect(),
        false => Vec::new(),
    }
}

/// The entries of a large message are slices of its frame. Those of a small one are copied, because
/// the cache of the log would otherwise keep whole frames for a few bytes each.
pub(super) fn parse(envelope: &pb::RaftMessage) -> Option<Message> {
    let parsed = match envelope.message.len() >= SLICED_BYTES_MIN {
        true => Message::parse_from_carllerche_bytes(&envelope.message),
        false => Message::parse_from_bytes(&envelope.message),
    };
    let mut message = parsed.ok()?;
    for (entry, data) in message.entries.iter_mut().zip(&envelope.entry_data) {
        entry.data = data.clone();
    }
    [0, message.entries.len()].contains(&envelope.entry_data.len()).then_some(message)
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    /// How often the data of an entry is copied between the two logs.
    fn copies(bytes: usize) -> usize {
        let entry = |bytes| Entry { data: vec![7; bytes].into(), ..Default::default() };
        let sent = Message { entries: vec![entry(bytes), entry(0)].into(), ..Default::default() };
        let mut rest = sent.clone();
        let entry_data = take_entry_data(&mut rest);
        let message = Bytes::from(rest.write_to_bytes().expect("it has no required fields"));
        let envelope = pb::RaftMessage { message, entry_data, ..Default::default() };
        let received = parse(&envelope).expect("it is whole");
        assert!(received == sent);
        let data = received.entries[0].data.as_ptr();
        let sources = [&sent.entries[0].data, &envelope.message];
        sources.iter().position(|source| source.as_ptr_range().contains(&data)).unwrap_or(2)
    }

    #[test]
    fn only_a_large_entry_travels_as_a_slice() {
        assert_eq!(copies(100), 2);
        assert_eq!(copies(SLICED_BYTES_MIN), 0);
    }
}
