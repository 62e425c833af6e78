//! Turns the records of one key into the changes that a consumer gets, each with its place.
//!
//! A row has a *state*: the value that the consumer has. A record says that the row leaves the key
//! or arrives there at some place. The writes without records lie in between, and keep all unique
//! keys of the row. So their net effect may be sent at any place between the two records, and
//! nothing collides if a delete is sent as early as it can be, and an insert as late.

use bytes::Bytes;
use quorate_planner::catalog::stream_records::{Order, RowRecord, Step};

use super::transaction::{Phase, Place, Turn};
use super::window::RowChange;

/// A key with its value.
pub(super) type Stored = (Bytes, Bytes);

/// A change of a row.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub place: Place,
    pub old: Option<Stored>,
    pub new: Option<Stored>,
}

/// What happens to a key. At one place, they happen in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    StepBegins,
    Leaves,
    Arrives,
    StepEnds,
}

/// Where the change of a record begins and ends.
fn turns(id: u128, order: Order) -> [Turn; 2] {
    let in_turn = Turn::of(id);
    match order {
        Order::Net => [Turn::FIRST, Turn::LAST],
        Order::InTurn => [in_turn; 2],
        Order::Early(statement) => [Turn::early(statement, id); 2],
    }
}

struct Walk<'a> {
    key: &'a Bytes,
    state: Option<Bytes>,
    /// The last record of the present step.
    last: Option<Turn>,
    items: Vec<Item>,
}

impl Walk<'_> {
    fn stored(&self, value: Option<Bytes>) -> Option<Stored> {
        value.map(|value| (self.key.clone(), value))
    }

    /// Sends the writes without records that lead to a value. A record may follow them.
    fn settle(&mut self, step: Step, value: Option<Bytes>, next: Option<Turn>) {
        if self.state == value {
            return;
        }
        let ordered = |turn: Turn| Place::ordered(step, turn);
        let before_next = next.map(|turn| ordered(turn.just_before()));
        let after_last = self.last.map(|turn| ordered(turn.just_after()));
        let place = match (&self.state, &value) {
            (_, None) => after_last.unwrap_or(Place::of(step, Phase::Deletes)),
            (None, _) => before_next.unwrap_or(Place::of(step, Phase::Inserts)),
            _ => before_next.or(after_last).unwrap_or(Place::of(step, Phase::Updates)),
        };
        let old = std::mem::replace(&mut self.state, value.clone());
        self.items.push(Item { place, old: self.stored(old), new: self.stored(value) });
    }

    fn take(&mut self, event: Event, id: u128, record: &RowRecord) {
        let RowRecord { step, order, old_key, old, new } = record;
        let [leaves, arrives] = turns(id, *order);
        let place = Place::ordered(*step, arrives);
        let value = new.as_ref().map(|(_, value)| value.clone());
        match event {
            Event::StepBegins => (self.state, self.last) = (old.clone(), None),
            Event::Leaves => {
                if old.is_some() {
                    self.settle(*step, old.clone(), Some(leaves));
                }
                let old = self.state.take();
                self.items.push(Item { place, old: self.stored(old), new: new.clone() });
                self.last = Some(leaves);
            }
            Event::Arrives => {
                self.settle(*step, None, None);
                if old_key.is_none() {
                    self.items.push(Item { place, old: None, new: new.clone() });
                }
                (self.state, self.last) = (value, Some(arrives));
            }
            Event::StepEnds => self.settle(*step, value, None),
        }
    }
}

/// The changes of a key that has records. Its versions count unless its storage `is_replaced`.
pub(super) fn items(change: &RowChange, is_replaced: bool) -> Vec<Item> {
    let key = &change.key;
    let mut events = Vec::new();
    for (id, record) in &change.records {
        let [leaves, arrives] = turns(*id, record.order);
        let mut add = |turn, event| events.push(((record.step, turn, event), *id, record));
        if record.order == Order::Net {
            add(leaves, Event::StepBegins);
            add(arrives, Event::StepEnds);
            continue;
        }
        record.old_key.iter().filter(|old| *old == key).for_each(|_| add(leaves, Event::Leaves));
        record.new.iter().filter(|new| new.0 == key).for_each(|_| add(arrives, Event::Arrives));
    }
    events.sort_by_key(|(when, ..)| *when);
    let is_stepped = events.first().is_some_and(|((.., event), ..)| *event == Event::StepBegins);
    if is_replaced && !is_stepped {
        return Vec::new();
    }
    // Without the old row, only the key is needed, which the new row has too.
    let state = change.old.clone().or(change.new.clone()).filter(|_| change.existed);
    let mut walk = Walk { key, state, last: None, items: Vec::new() };
    // Another commit of the group may have written the key before or after this one.
    let is_preceded =
        is_stepped && !is_replaced && change.written.start() < change.recorded.start();
    for ((.., event), id, record) in events.into_iter().skip(usize::from(is_preceded)) {
        walk.take(event, id, record);
    }
    let is_followed = !is_stepped || change.written.end() > change.recorded.end();
    if !is_replaced && !change.written.is_empty() && is_followed {
        walk.last.take_if(|_| is_stepped);
        walk.settle(Step::LAST, change.new.clone(), None);
    }
    walk.items
}
