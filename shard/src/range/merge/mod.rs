//! Merging: a range takes over the keys of its small right neighbour, through its own log (rule
//! L5).
//!
//! # The steps
//! 1. The left range records which range it merges (`BeginMerge`). It is not split or merged until
//!    that is over, so it can be asked about the merge.
//! 2. The right range freezes through its own log (`Freeze`). Its leader returns all its rows, its
//!    greatest read timestamp, and its clock.
//! 3. The left range applies all that as its own (`Merge`). Wherever the right one has a replica
//!    beside it, that replica is removed first.
//! 4. The meta range learns of the merge, then the left range clears its record (`EndMerge`).
//!
//! # What a frozen right range does (`node::merges`)
//! It waits as long as the left range reports that the merge is in progress. Then it asks the meta
//! range for the owner of its keys. If that is another range, it is removed; otherwise it resumes
//! (`Thaw`).
//!
//! # Invariants
//! * The left range takes over at the version that it had when it asked, or never: giving up
//!   raises it.
//! * A range reports a merge to the meta range before it clears its record of it.
//!
//! [`apply`] is what the commands do, [`leader`] what the leaders of both ranges do.

pub(crate) mod apply;
mod leader;
