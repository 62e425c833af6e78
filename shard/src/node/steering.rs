//! When a node sets its time: to its wall clock, or to the other nodes' time (rule T5). Pure.

use std::time::Duration;

use super::config::CLOCK_JUMP_LASTS;
use super::offsets::{Offset, Time, micros};

/// By how many microseconds a node moves its time after a round of pings. Its wall clock has not
/// jumped for `lasted`. `others` are those of the cluster's `members` that have answered.
pub(super) fn step_us(
    local: Time,
    lasted: Duration,
    others: &[(Offset, Time)],
    members: usize,
    limit: Duration,
) -> i64 {
    let has_same_wall = |(offset, time): &&(Offset, Time)| {
        let us = offset.us.saturating_add(time.wall_ahead_us).saturating_sub(local.wall_ahead_us);
        !Offset { us, ..*offset }.beyond(limit)
    };
    let mut alike = others.iter().filter(has_same_wall);
    let is_wall_shared = (alike.clone().count() + 1) * 2 > members;
    let is_wall_used = alike.any(|(_, time)| !time.is_in_holdover());
    if local.wall_ahead_us > 0 && is_wall_shared && (is_wall_used || lasted >= CLOCK_JUMP_LASTS) {
        return local.wall_ahead_us;
    }
    let mut all = others.to_vec();
    all.push((Offset { us: 0, error_us: 0 }, local));
    all.sort_by_key(|(offset, _)| offset.us);
    let below = all[(all.len() - 1) / 2];
    let above = all[all.len() / 2];
    let tolerance = if local.is_in_holdover() { limit / 2 } else { limit };
    if let Some(median) = median_to_follow(local, below, above)
        && median.beyond(tolerance)
    {
        let is_at_wall =
            median.us.abs_diff(local.wall_ahead_us) <= micros(limit / 2).unsigned_abs();
        return if is_at_wall { local.wall_ahead_us } else { median.us };
    }
    // Timestamps never go back, so the time only runs slower, and waits for the other nodes'.
    let is_behind = above.0.us > 0 && above.0.beyond(limit / 10);
    match local.wall_ahead_us < 0 && is_wall_shared && !is_behind {
        true => local.wall_ahead_us.max(-micros(limit / 20)),
        false => 0,
    }
}

/// The median of all times lies between `below` and `above`. A node does not leave its wall clock
/// only because other wall clocks differ: rule T3 then finds out whose is off.
fn median_to_follow(local: Time, below: (Offset, Time), above: (Offset, Time)) -> Option<Offset> {
    if below.0.us > 0 {
        let follows = local.is_in_holdover() || local.is_unconfirmed || below.1.is_in_holdover();
        return follows.then_some(below.0);
    }
    let (offset, other) = above;
    let follows = match (local.is_in_holdover(), other.is_in_holdover()) {
        // Nodes that have just started may not know yet how far the data is.
        _ if offset.us < 0 => local.is_in_holdover() && !other.is_unconfirmed,
        // In a tie the later time wins, unless it may be a mistake of one node's start.
        (true, true) => true,
        (true, false) => local.is_unconfirmed,
        (false, true) => !other.is_unconfirmed,
        (false, false) => false,
    };
    follows.then_some(offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_millis(250);
    const HOUR: i64 = 3_600_000;
    const BRIEFLY: Duration = Duration::from_secs(5);

    /// A node's time and wall clock in milliseconds, and whether it is confirmed.
    type Clocks = (i64, i64, bool);

    /// The nodes' times after some rounds, in each of which one after the other steps.
    fn after(rounds: usize, lasted: Duration, members: usize, nodes: &[Clocks]) -> Vec<i64> {
        let mut times_us: Vec<i64> = nodes.iter().map(|node| node.0 * 1000).collect();
        for node in (0..nodes.len()).cycle().take(rounds * nodes.len()) {
            let time = |i: usize| Time {
                wall_ahead_us: nodes[i].1 * 1000 - times_us[i],
                is_unconfirmed: !nodes[i].2,
            };
            let seen = |i| (Offset { us: times_us[i] - times_us[node], error_us: 1000 }, time(i));
            let others: Vec<_> = (0..nodes.len()).filter(|i| *i != node).map(seen).collect();
            let by_us = step_us(time(node), lasted, &others, members, LIMIT);
            times_us[node] += by_us;
        }
        times_us.iter().map(|us| us / 1000).collect()
    }

    const RIGHT: Clocks = (0, 0, true);
    const JUMPED: Clocks = (0, HOUR, true);

    #[test]
    fn a_jump_is_followed_only_if_it_lasts_on_most_nodes() {
        let lasting = |members, nodes: &[Clocks]| after(3, CLOCK_JUMP_LASTS, members, nodes);
        assert_eq!(lasting(3, &[JUMPED, RIGHT, RIGHT]), [0, 0, 0]);
        assert_eq!(lasting(3, &[(0, -HOUR, true), RIGHT, RIGHT]), [0, 0, 0]);
        assert_eq!(lasting(3, &[JUMPED]), [0], "the others are silent");
        assert_eq!(lasting(2, &[JUMPED, RIGHT]), [0, 0]);
        assert_eq!(after(3, BRIEFLY, 3, &[JUMPED; 3]), [0, 0, 0]);
        assert_eq!(after(3, BRIEFLY, 1, &[JUMPED]), [0]);
        assert_eq!(lasting(3, &[JUMPED; 3]), [HOUR; 3]);
        assert_eq!(lasting(1, &[JUMPED]), [HOUR]);
    }

    #[test]
    fn a_node_that_was_suspended_or_started_behind_catches_up_at_once() {
        let caught_up = |members, nodes: &[Clocks]| after(1, Duration::ZERO, members, nodes)[0];
        assert_eq!(caught_up(3, &[(-HOUR, 0, true), RIGHT]), 0);
        assert_eq!(caught_up(3, &[(-9000, -HOUR, false), RIGHT]), 0);
        assert_eq!(caught_up(3, &[(-9000, -9000, false), RIGHT, RIGHT]), 0);
    }

    #[test]
    fn one_node_that_starts_ahead_moves_no_other() {
        let started = (0, 0, false);
        for wrong in [(HOUR, HOUR, false), (HOUR, 0, false)] {
            assert_eq!(after(3, CLOCK_JUMP_LASTS, 3, &[started, wrong])[0], 0);
            assert_eq!(after(3, CLOCK_JUMP_LASTS, 3, &[RIGHT, RIGHT, wrong])[..2], [0, 0]);
        }
        assert_eq!(after(3, CLOCK_JUMP_LASTS, 3, &[(400, 400, true), RIGHT, RIGHT]), [400, 0, 0]);
    }

    #[test]
    fn nodes_whose_data_is_ahead_agree_on_a_time_and_return_to_their_wall_clocks() {
        let restarted = [(9000, 0, false), (12_000, 0, false), (0, 0, false)];
        let times = after(2, BRIEFLY, 3, &restarted);
        assert!((8900..=9000).contains(&times[0]) && (times[0] - times[2]).abs() < 50, "{times:?}");
        let ahead = [(9000, 0, true), (12_000, 0, true), (0, 0, true)];
        for rounds in [2, 100, 500] {
            let times = after(rounds, BRIEFLY, 3, &ahead);
            assert!(times.iter().all(|time| (time - times[0]).abs() <= 125), "{times:?}");
            assert!(times[0] >= 9000 - 13 * i64::try_from(rounds).unwrap(), "{times:?}");
        }
        assert_eq!(after(800, BRIEFLY, 3, &ahead), [0, 0, 0]);
        assert_eq!(after(80, BRIEFLY, 1, &[(1000, 0, true)]), [0]);
    }
}
