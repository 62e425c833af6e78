//! Faults of the network that concern only some of the messages on a link.

use protobuf::Message as _;
use quorate_proto::pb;
use raft::eraftpb;

/// The messages that do not pass.
#[derive(Debug, Clone, Copy)]
pub(super) enum Filter {
    /// The calls of one machine arrive only when the filter goes. It sees its connections break.
    Calls { from: usize, range: u64 },
    /// Appends with entries are lost, except those to the machine that is spared.
    Entries { range: u64, spared: Option<usize> },
    /// The frames between a machine and all others, or only one, are lost. Their calls pass.
    Frames { of: usize, only: Option<usize> },
    /// The calls that would raise the floor are lost.
    Floors { range: u64 },
}

fn requests_to(range: u64, call: &pb::Call) -> impl Iterator<Item = &pb::RangeRequest> {
    call.requests.iter().filter(move |request| request.range.is_some_and(|to| to.range_id == range))
}

impl Filter {
    pub(super) fn keeps(self, call: &pb::Call, sender: usize) -> bool {
        let Self::Calls { from, range } = self else { return false };
        from == sender && requests_to(range, call).next().is_some()
    }

    pub(super) fn loses_call(self, call: &pb::Call) -> bool {
        let Self::Floors { range } = self else { return false };
        requests_to(range, call)
            .any(|request| matches!(request.body, Some(pb::range_request::Body::RaiseSafePoint(_))))
    }

    pub(super) fn loses_frames(self, link: [usize; 2]) -> bool {
        let Self::Frames { of, only } = self else { return false };
        link.contains(&of) && only.is_none_or(|only| only != of && link.contains(&only))
    }

    pub(super) fn loses_message(self, envelope: &pb::RaftMessage, to: usize) -> bool {
        let Self::Entries { range, spared } = self else { return false };
        envelope.range_id == range
            && spared != Some(to)
            && eraftpb::Message::parse_from_bytes(&envelope.message)
                .is_ok_and(|message| !message.entries.is_empty())
    }
}
