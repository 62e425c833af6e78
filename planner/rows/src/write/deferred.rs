//! Foreign keys that are checked when the transaction commits (`DEFERRABLE`).
//!
//! A statement that violates one queues a check. Only the state at the commit counts: if the
//! parent row is still missing, no row may reference it.

use std::collections::HashMap;
use std::sync::Arc;

use quorate_bind::Referring;
use quorate_catalog::defs::Action;
use quorate_catalog::kv::Span;
use quorate_types::error::SqlResult;

use super::foreign::{finds_row, key_of, missing_parent, planned, span_of, still_referred};
use super::queue::Deferred;
use crate::Run;
use crate::ops::reads::GETS_PER_REQUEST;

/// Runs the queued checks, except those that are still deferred.
///
/// # Errors
/// `23503`
pub async fn check(deferred: &Deferred, run: &Run) -> SqlResult<()> {
    let all = deferred.noted();
    let mut known = Vec::with_capacity(all.len());
    for later in &all {
        let Some(child) = run.catalog.table_by_id(later.child) else { continue };
        super::unique::check(child, later, run).await?;
        let key = child.foreign_keys.iter().find(|key| key.name == later.key);
        let Some(key) = key else { continue };
        if deferred.waits(key) && run.session.deferred().is_some() {
            continue;
        }
        let Some(parent) = run.catalog.table_by_id(key.parent) else { continue };
        let wanted = key_of(parent, &key.parent_columns, &later.values)?;
        known.push((later, child, key, parent, wanted.unwrap_or_default()));
    }
    let mut plans = HashMap::new();
    for some in known.chunks(GETS_PER_REQUEST) {
        let keys = some.iter().map(|(.., wanted)| wanted.clone()).collect();
        let found = run.txn.get(keys).await?;
        for ((later, child, key, parent, wanted), found) in some.iter().zip(found) {
            if found.is_some() {
                run.txn.keep_present(wanted.clone())?;
                continue;
            }
            let (start, end) = span_of(child, key, &later.values)?;
            run.txn.keep(Span::new(start, end))?;
            let rows = Referring { table: child, key, action: Action::NoAction, is_update: false };
            let find = plans
                .get(&(child.id, &key.name))
                .map_or_else(|| planned(rows, run, None), |own| Ok(Arc::clone(own)))?;
            plans.insert((child.id, &key.name), Arc::clone(&find));
            if finds_row(&find, run, later.values.clone()).await? {
                return Err(match later.gone {
                    true => still_referred(parent, key, child, &later.values),
                    false => missing_parent(child, key, parent, &later.values),
                });
            }
        }
    }
    Ok(())
}
