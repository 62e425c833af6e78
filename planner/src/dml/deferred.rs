//! Foreign keys that are looked at when the transaction commits (`DEFERRABLE`).
//!
//! A statement that breaks one leaves a note. At the commit it counts only what is there then: if
//! the row that is referred to is still missing, no row may refer to it.

use quorate_batch::exec::deferred::Deferred;
use quorate_batch::exec::scan::GETS_PER_REQUEST;
use quorate_catalog::defs::Action;
use quorate_catalog::kv::Span;
use quorate_types::error::SqlResult;

use super::foreign::{key_of, missing_parent, planned, scalars, span_of, still_referred};
use super::run::DmlContext;

/// Looks at what waits, unless it may go on waiting.
///
/// # Errors
/// `23503`
pub async fn check(deferred: &Deferred, context: &DmlContext) -> SqlResult<()> {
    let all = deferred.noted();
    let mut known = Vec::with_capacity(all.len());
    for later in &all {
        let Some(child) = context.catalog.table_by_id(later.child) else { continue };
        super::unique::check(child, later, context).await?;
        let key = child.foreign_keys.iter().find(|key| key.name == later.key);
        let Some(key) = key else { continue };
        if deferred.waits(key) && context.session.deferred.is_some() {
            continue;
        }
        let Some(parent) = context.catalog.table_by_id(key.parent) else { continue };
        let wanted = key_of(parent, &key.parent_columns, &later.values)?;
        known.push((later, child, key, parent, wanted.unwrap_or_default()));
    }
    for some in known.chunks(GETS_PER_REQUEST) {
        let keys = some.iter().map(|(.., wanted)| wanted.clone()).collect();
        let found = context.txn.get(keys).await?;
        for ((later, child, key, parent, wanted), found) in some.iter().zip(found) {
            if found.is_some() {
                context.txn.keep_present(wanted.clone())?;
                continue;
            }
            let (start, end) = span_of(child, key, &later.values)?;
            context.txn.keep(Span::new(start, end))?;
            let find = planned(context, key, child, Action::NoAction, false)?;
            if find.run(context, scalars(child, key, &later.values)?).await? {
                return Err(match later.gone {
                    true => still_referred(parent, key, child, &later.values),
                    false => missing_parent(child, key, parent, &later.values),
                });
            }
        }
    }
    Ok(())
}
