//! The ranges of the small world: their leaders, their logs and their splits.

use super::*;

fn error(kind: Kind) -> pb::range_response::Body {
    pb::range_response::Body::Error(pb::RangeError::new(kind, "chaos"))
}

fn keys_of(body: &pb::range_request::Body, key: &Bytes) -> Vec<Bytes> {
    use pb::range_request::Body;
    match body {
        Body::Prepare(m) => m.writes.iter().map(|w| w.key.clone()).collect(),
        Body::Commit(m) => {
            let checks = m.checks.iter().map(|c| c.start.clone());
            m.writes.iter().map(|w| w.key.clone()).chain(checks).collect()
        }
        Body::Resolve(m) => m.keys.clone(),
        Body::StoreRowLocks(m) => m.locks.iter().map(|lock| lock.key.clone()).collect(),
        Body::Verdict(m) => m.resolve.iter().cloned().chain([key.clone()]).collect(),
        Body::Check(m) => m.checks.iter().map(|c| c.start.clone()).collect(),
        _ => vec![key.clone()],
    }
}

fn command(body: pb::range_request::Body, now: Timestamp) -> pb::command::Body {
    use pb::command::Body as To;
    use pb::range_request::Body as From;
    match body {
        From::Verdict(m) => {
            To::Verdict(pb::VerdictCommand { txn: m.txn, verdict: m.verdict, resolve: m.resolve })
        }
        From::Seal(m) => To::Seal(pb::SealCommand { txn: m.txn, keys: m.keys, sealed_at: now.0 }),
        From::StoreRowLocks(m) => To::StoreRowLocks(m),
        From::Promise(m) => To::Promise(m),
        From::Close(m) => To::Close(pb::CloseCommand { txn: m.txn, key: m.key, record: m.record }),
        From::Resolve(m) => To::Resolve(pb::ResolveCommand {
            txn_id: m.txn_id,
            keys: m.keys,
            verdict: m.verdict,
            ingests: m.ingests,
        }),
        From::DropRecord(m) => {
            To::DropRecord(pb::DropRecordCommand { txn_id: m.txn_id, anchor: m.anchor })
        }
        other => panic!("not replicated: {other:?}"),
    }
}

impl World {
    pub(super) fn handle(
        &mut self,
        machine: MachineNo,
        call: CallId,
        key: &Bytes,
        body: pb::range_request::Body,
    ) -> Option<pb::range_response::Body> {
        use pb::range_request::Body;
        use pb::range_response::Body as Answer;
        if let Body::Split(split) = body {
            self.split_at(split.key);
            return Some(Answer::Split(pb::SplitResponse::default()));
        }
        let has_checks = matches!(&body, Body::Commit(commit) if !commit.checks.is_empty());
        if self.declines && has_checks && self.rng.percent(50) {
            return Some(Answer::Commit(pb::CommitResponse { verdict: None, is_declined: true }));
        }
        let carried = self.clock();
        let range = self.range_of(key);
        let now = self.now;
        let range = &mut self.ranges[range];
        range.clock.observe(carried, now);
        let ts = range.clock.now(now);
        // The answer, whenever it comes, carries no less.
        let observed = self.hlc.observe(ts, Timestamp::from_duration(now), ANY_OFFSET);
        observed.expect("skews are within the limit");
        if !keys_of(&body, key).iter().all(|k| range.contains(k)) {
            return Some(error(Kind::StaleRoute(pb::StaleRoute::default())));
        }
        let view = &range.view;
        let leader = &mut range.leader;
        let clock = &mut || ts;
        let again =
            self.patient.then(|| Message::Request(machine, call, key.clone(), body.clone()));
        let admission = match body {
            Body::Prepare(m) => leader.admit_prepare(&m, &view.floors, view, clock, self.now),
            Body::Commit(m) => leader.admit_commit(&m, &view.floors, view, clock),
            Body::Finish(m) => leader.admit_finish(&m, view, clock),
            Body::Lookup(m) => {
                let txn = m.txn.as_ref().and_then(TxnMeta::from_pb).expect("a look-up has one");
                let record = view.records.get(&(txn.anchor.clone(), txn.id));
                let answer = leader.lookup(&txn, record, self.now, |_| false);
                return Some(answer.map_or_else(Answer::Error, Answer::Lookup));
            }
            Body::Check(m) => {
                return Some(match leader.check(&m, &view.floors, view).expect("memory reads") {
                    ReadStart::Clear(_) => Answer::Check(pb::CheckResponse {}),
                    ReadStart::Wait(waiting) => Answer::Error(waiting.give_up()),
                    ReadStart::Refuse(why) => Answer::Error(why),
                });
            }
            Body::Hint(m) => {
                let _ = leader.hint(&m);
                return None;
            }
            Body::Heartbeat(m) => {
                let id = TxnId::from_bytes(&m.txn_id).expect("16 bytes");
                let _ = leader.heartbeat(id, self.now);
                return None;
            }
            other => Ok(Admission::Propose { ticket: Ticket(0), body: command(other, ts) }),
        };
        match admission.expect("memory reads") {
            Admission::Propose { ticket, body } => {
                let ticket = (ticket != Ticket(0)).then_some(ticket);
                range.propose(body, ticket, (machine, call));
                None
            }
            Admission::Answer(answer) => Some(answer),
            Admission::Wait(waiting) => match again {
                Some(again) => {
                    self.held.push((self.now, again));
                    None
                }
                None => Some(Answer::Error(waiting.give_up())),
            },
            Admission::ClockBehind { .. } => {
                Some(error(Kind::Unavailable(pb::Unavailable { retry_after_ms: 1 })))
            }
        }
    }

    pub(super) fn apply_one(&mut self, at: usize) {
        let range = &mut self.ranges[at];
        if let Some(entry) = range.log.pop_front() {
            let (term, version) = entry.of;
            if (term != range.leader.term() && !Bug::TermUnheeded.is_injected())
                || (version != range.version && !Bug::EpochUnheeded.is_injected())
            {
                entry.ticket.map(|ticket| range.leader.release(ticket));
                let stale = error(Kind::StaleRoute(pb::StaleRoute::default()));
                let (machine, call) = entry.asker;
                return self.messages.push(Message::Answer(machine, call, stale));
            }
            let mut applied = range.view.run(&entry.body).expect("no invariant is broken");
            if let pb::range_response::Body::Seal(sealed) = &mut applied.answer {
                sealed.max_read_ts = range.leader.max_read_ts().0;
            }
            self.oracle.note(&applied.mutations);
            if let Some(managers) = &mut self.managers {
                managers.note(&entry.body, &applied.mutations, range.view.floors.txn_floor);
            }
            range.leader.applied(entry.ticket, &applied.mutations, self.now);
            let (machine, call) = entry.asker;
            self.messages.push(Message::Answer(machine, call, applied.answer));
        }
    }

    pub(super) fn change_leader(&mut self, at: usize) {
        // What was replicated is applied by the new leader before it serves; the rest is lost.
        let keep = self.rng.below(self.ranges[at].log.len() + 1);
        for _ in 0..keep {
            self.apply_one(at);
        }
        let handed_over = self.rng.percent(40);
        let clock = SharedClock::new(&mut self.rng);
        let keep_astray = self.rng.percent(50);
        self.nodes += 1;
        let range = &mut self.ranges[at];
        let lost = std::mem::take(&mut range.log);
        if keep_astray {
            self.astray.extend(lost);
        }
        range.node = self.nodes;
        let (max_read_ts, handed_clock) = if handed_over {
            // L2's exception: the new leader observes the old one's clock.
            let handed = range.clock.now(self.now);
            clock.observe(handed, self.now);
            (range.leader.give_up(), Some(handed))
        } else {
            // L3: the physical clock at the end of the wait, plus the greatest offset.
            if !Bug::LeaderWithoutWait.is_injected() {
                self.now += LEASE_WAIT;
            }
            (clock.physical(self.now).bound_after(MAX_CLOCK_OFFSET), None)
        };
        let locks = range.view.locks.clone();
        range.clock = clock;
        range.leader = LeaderState::new(range.leader.term() + 1, self.now);
        range.leader.rebuild(locks);
        range.leader.ready(max_read_ts, handed_clock);
        if self.rng.percent(50) {
            self.begin_to_read(at);
        }
    }

    pub(super) fn split(&mut self) {
        let key = Bytes::copy_from_slice(&[b'b' + self.rng.below(5) as u8]);
        self.split_at(key);
    }

    pub(super) fn split_at(&mut self, key: Bytes) {
        let at = self.range_of(&key);
        if self.ranges[at].start == key {
            return;
        }
        // What is left in the log stands behind the split.
        let before = self.rng.below(self.ranges[at].log.len() + 1);
        for _ in 0..before {
            self.apply_one(at);
        }
        let left = &mut self.ranges[at];
        if left.leader.is_inside_part(&key) {
            return;
        }
        let view = left.view.split_off(&key);
        left.leader.split_off(&key);
        let mut leader = LeaderState::new(1, self.now);
        leader.rebuild(view.locks.clone());
        let handed = left.clock.now(self.now);
        leader.ready(left.leader.max_read_ts(), Some(handed));
        let end = std::mem::replace(&mut left.end, key.clone());
        left.version += 1;
        let log = VecDeque::new();
        let clock = left.clock.clone();
        let node = left.node;
        let version = left.version;
        let right = Range { node, version, start: key, end, view, leader, log, clock };
        self.ranges.insert(at + 1, right);
    }
}
