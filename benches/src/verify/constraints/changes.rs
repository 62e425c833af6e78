//! The statements of the workload. Each one that returns rows returns entries of the journal: a
//! row's id, its parent's id or 0, whether it was added (1) or deleted (-1), and the change of its
//! amount.

use rand::Rng as _;
use rand::rngs::StdRng;

use super::{CODES, ITEMS, OWNERS, PARTS, SLOTS, TAGS};

/// A statement that changes rows.
pub(super) enum Change {
    /// A command with `RETURNING`.
    Returning(String),
    /// A query over `WITH` queries that write.
    With(String),
    /// A command without `RETURNING` for the row that `pick` finds. Its tag makes the entry.
    Counted { pick: String, command: String, added: i64, amount: i64 },
}

/// The random values of one statement.
struct Values {
    /// An id that no row has had.
    id: i64,
    code: i64,
    slot: i64,
    tag: i64,
    amount: i64,
}

impl Change {
    /// Draws a statement. A row that it inserts gets this id.
    pub fn draw(id: i64, rng: &mut StdRng) -> Self {
        let values = Values {
            id,
            code: rng.random_range(0..CODES),
            slot: rng.random_range(0..SLOTS),
            tag: rng.random_range(0..TAGS),
            amount: rng.random_range(1..100),
        };
        match rng.random_range(0..10) {
            0..3 => of_owners(&values, rng),
            3..7 => of_items(&values, rng),
            _ => of_parts(&values, rng),
        }
    }
}

fn of_owners(values: &Values, rng: &mut StdRng) -> Change {
    let Values { id, code, slot, amount, .. } = values;
    let insert = format!("INSERT INTO {OWNERS} AS o VALUES ({id}, {code}, {amount})");
    Change::Returning(match rng.random_range(0..9) {
        0 => format!("{insert} RETURNING id, 0, 1, amount"),
        1..5 => format!(
            "{insert} ON CONFLICT (code) DO UPDATE SET amount = o.amount + {amount} \
             RETURNING id, 0, (id = {id})::int, {amount}"
        ),
        5 => format!(
            "UPDATE {OWNERS} SET code = {}, amount = amount + {amount} WHERE code = {code} \
             RETURNING id, 0, 0, {amount}",
            rng.random_range(0..CODES)
        ),
        6 => format!("DELETE FROM {OWNERS} WHERE code = {code} RETURNING id, 0, -1, 0"),
        7 => {
            let pick = format!("SELECT id FROM {OWNERS} WHERE code = {code}");
            let command = format!("DELETE FROM {OWNERS}");
            return Change::Counted { pick, command, added: -1, amount: 0 };
        }
        _ => {
            return Change::With(format!(
                "WITH gone AS (DELETE FROM {ITEMS} WHERE slot = {slot} AND active RETURNING id), \
                 paid AS (UPDATE {OWNERS} SET amount = amount + {amount} WHERE code = {code} \
                 RETURNING id) \
                 SELECT id, 0, -1, 0 FROM gone UNION ALL SELECT id, 0, 0, {amount} FROM paid"
            ));
        }
    })
}

fn of_items(values: &Values, rng: &mut StdRng) -> Change {
    let Values { id, code, slot, tag, amount } = values;
    let tags = format!("ARRAY[{}, {}]", rng.random_range(0..TAGS), rng.random_range(0..TAGS));
    let insert = |is_active: bool| {
        format!(
            "INSERT INTO {ITEMS} AS i SELECT {id}, id, {slot}, {is_active}, {tags}, {amount} \
             FROM {OWNERS} WHERE code = {code}"
        )
    };
    let update = format!("UPDATE {ITEMS} SET amount = amount + {amount}");
    let updated = format!("RETURNING id, owner, 0, {amount}");
    Change::Returning(match rng.random_range(0..9) {
        0..2 => format!("{} RETURNING id, owner, 1, amount", insert(rng.random())),
        2..4 => format!(
            "{} ON CONFLICT (slot) WHERE active \
             DO UPDATE SET amount = i.amount + {amount}, tags = excluded.tags \
             RETURNING id, owner, (id = {id})::int, {amount}",
            insert(true)
        ),
        4 => format!("{update}, tags = {tags} WHERE tags @> '{{{tag}}}' {updated}"),
        5 => format!("{update}, active = NOT active WHERE id > 0 AND slot = {slot} {updated}"),
        6 => format!(
            "DELETE FROM {ITEMS} WHERE id > 0 AND slot = {slot} AND NOT active \
             RETURNING id, owner, -1, 0"
        ),
        _ => {
            let pick = format!("SELECT id FROM {ITEMS} WHERE slot = {slot} AND active");
            return Change::Counted { pick, command: update, added: 0, amount: *amount };
        }
    })
}

fn of_parts(values: &Values, rng: &mut StdRng) -> Change {
    let Values { id, code, slot, tag, amount } = values;
    let item = format!("SELECT id FROM {ITEMS} WHERE tags @> '{{{tag}}}' ORDER BY id DESC LIMIT 1");
    Change::Returning(match rng.random_range(0..6) {
        0..3 => format!(
            "INSERT INTO {PARTS} SELECT {id}, id, {code}, {amount} FROM ({item}) i \
             RETURNING id, item, 1, amount"
        ),
        3..5 => format!(
            "UPDATE {PARTS} SET amount = amount + {amount} WHERE code = {code} \
             RETURNING id, item, 0, {amount}"
        ),
        _ => {
            return Change::With(format!(
                "WITH gone AS (DELETE FROM {OWNERS} WHERE code = {code} RETURNING id), \
                 made AS (INSERT INTO {PARTS} SELECT {id}, id, NULL, {amount} FROM {ITEMS} \
                 WHERE slot = {slot} AND active RETURNING id, item) \
                 SELECT id, 0, -1, 0 FROM gone UNION ALL SELECT id, item, 1, {amount} FROM made"
            ));
        }
    })
}
