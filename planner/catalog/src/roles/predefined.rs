//! PostgreSQL's predefined roles. They have no rows, and only their members matter.

use std::sync::{Arc, LazyLock};

use super::{Attributes, Membership, Rights, RoleDef, Sort};
use crate::ids::ObjectId;

/// The ids count from here, by PostgreSQL's oids. No object gets such an id.
const FIRST_ID: u64 = 1 << 62;

const READ_ALL_DATA: ObjectId = ObjectId(FIRST_ID + 6181);

const WRITE_ALL_DATA: ObjectId = ObjectId(FIRST_ID + 6182);

const MONITOR: ObjectId = ObjectId(FIRST_ID + 3373);

const READ_ALL_SETTINGS: ObjectId = ObjectId(FIRST_ID + 3374);

/// Members see the statements of all sessions.
pub const READ_ALL_STATS: ObjectId = ObjectId(FIRST_ID + 3375);

/// All predefined roles.
pub static ROLES: LazyLock<[Arc<RoleDef>; 5]> = LazyLock::new(|| {
    let role = |id, name: &str, member_of: &[ObjectId]| {
        let member_of = member_of.iter().map(|of| Membership { of: *of, admin: false }).collect();
        Arc::new(RoleDef {
            member_of,
            ..RoleDef::new(id, name, Attributes { inherit: true, ..Attributes::default() })
        })
    };
    [
        role(READ_ALL_DATA, "pg_read_all_data", &[]),
        role(WRITE_ALL_DATA, "pg_write_all_data", &[]),
        role(MONITOR, "pg_monitor", &[READ_ALL_SETTINGS, READ_ALL_STATS]),
        role(READ_ALL_SETTINGS, "pg_read_all_settings", &[]),
        role(READ_ALL_STATS, "pg_read_all_stats", &[]),
    ]
});

/// The oid of a role, if it is a predefined one.
pub fn oid(role: ObjectId) -> Option<u32> {
    u32::try_from(role.0.checked_sub(FIRST_ID)?).ok()
}

/// The privileges that a role has on every object of a sort.
pub(super) fn rights(role: ObjectId, sort: Sort) -> Rights {
    match (role, sort) {
        (READ_ALL_DATA | WRITE_ALL_DATA, Sort::Schema) => Rights::USAGE,
        (READ_ALL_DATA, Sort::Table | Sort::Sequence) => Rights::SELECT,
        (WRITE_ALL_DATA, Sort::Table) => Rights::INSERT.and(Rights::UPDATE).and(Rights::DELETE),
        (WRITE_ALL_DATA, Sort::Sequence) => Rights::UPDATE,
        _ => Rights::default(),
    }
}
