//! What a routine needs from the session that runs it.

use std::sync::Arc;

use quorate_bind::tree::RoutineCall;
use quorate_bind::{Context, Purpose};
use quorate_catalog::routines::RoutineDef;
use quorate_rows::Session;
use quorate_rows::plan::Planning;
use quorate_types::error::SqlResult;

use crate::Compiled;

/// Drops the notices, notifications and deferred checks since it was made.
pub type Undo = Box<dyn Fn() + Send + Sync>;

/// A session with its catalog, search path and role at some moment.
pub trait Host: Session {
    /// What names refer to.
    fn context(&self) -> Context<'_>;

    /// What statements are bound for.
    fn purpose(&self) -> Purpose;

    /// How statements are planned.
    fn planning(&self) -> Planning<'_>;

    /// The body of a routine from a cache, for this host's catalog and settings.
    fn compiled(&self, call: &RoutineCall) -> SqlResult<Arc<Compiled>>;

    /// The session during a call, with the role and the settings that the routine asks for.
    fn within(self: Arc<Self>, def: &RoutineDef) -> SqlResult<Arc<dyn Host>>;

    /// Marks the start of a statement that may be restarted.
    fn mark(&self) -> Undo;
}
