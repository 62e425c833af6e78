//! What a plan demands of the session that runs it.

use quorate_bind::tree::{Body, Bound};
use quorate_catalog::ObjectId;
use quorate_catalog::kv::LockStrength;
use quorate_catalog::privileges::Need;

/// The rights that a plan needs. The session checks them before each execution, whether the plan is
/// a client's statement or runs inside one.
#[derive(Debug, Clone, Default)]
pub struct Demands {
    /// The privileges.
    pub needs: Vec<Need>,
    /// The command by which the plan writes, such as `UPDATE`.
    pub command: Option<&'static str>,
    /// The tables that store the rows it writes.
    pub tables: Vec<ObjectId>,
    /// The strongest locking clause.
    pub locks: Option<LockStrength>,
}

impl Demands {
    /// The demands of running a statement.
    pub fn of(bound: &Bound) -> Self {
        let main = if let Body::Modify(modify) = &bound.body { Some(&**modify) } else { None };
        let commands = || bound.writes.iter().map(|(_, modify)| modify).chain(main);
        Self {
            command: commands().last().map(|modify| modify.command.name()),
            tables: commands().flat_map(|modify| &modify.leaves).map(|leaf| leaf.def.id).collect(),
            locks: bound.locks,
            ..Self::of_explaining(bound)
        }
    }

    /// The demands of showing a statement's plan without running it.
    pub fn of_explaining(bound: &Bound) -> Self {
        Self { needs: bound.needs.clone(), ..Self::default() }
    }
}
