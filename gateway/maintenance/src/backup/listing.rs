//! Lists the backups at a destination, and selects the one to restore.

use std::time::Duration;

use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::Timestamp;

use super::Summary;
use super::chain::Chain;
use super::manifest::{Manifest, skipped, warning};
use super::sealed::ENCRYPTED_ONLY;
use super::store::{self, Store};

/// Lists the backups in a store, the oldest first, with a warning for each unreadable one.
///
/// # Errors
/// The store cannot be read, or it has backups and the node may read none of them.
pub async fn list(store: &dyn Store) -> Result<(Vec<Summary>, Vec<SqlError>), SqlError> {
    let (mut found, mut warnings, mut refusal) = (Vec::new(), Vec::new(), None);
    for name in store::backups(store).await? {
        match Manifest::read(store, &name).await {
            Ok(manifest) => found.extend(manifest.as_ref().map(Manifest::summary)),
            Err(error) if error.sqlstate == SqlState::IO_ERROR => return Err(error),
            Err(error) => {
                warnings.push(skipped(&name, &error));
                if !Manifest::is_empty(store, &name).await {
                    refusal.get_or_insert(error);
                }
            }
        }
    }
    match refusal {
        Some(error) if found.is_empty() => Err(error),
        _ => Ok((found, warnings)),
    }
}

/// Selects the backup for a timestamp, and returns the timestamp that it restores: the first later
/// backup if its history reaches back far enough, or else the newest complete earlier one.
///
/// # Errors
/// `58P01` if there is none, `XX001` if the newest backup before the timestamp is damaged.
pub async fn find(
    store: &dyn Store,
    url: &str,
    upto: Option<Timestamp>,
    warnings: &mut Vec<SqlError>,
) -> Result<(String, Manifest, Timestamp), SqlError> {
    let names = store::backups(store).await?;
    let later = |name: &String| upto.is_some_and(|upto| *name > store::name(upto));
    let (before, after) = names.split_at(names.partition_point(|name| !later(name)));
    if let Some(upto) = upto.filter(|upto| before.last() != Some(&store::name(*upto))) {
        for name in after {
            match Manifest::read(store, name).await {
                Ok(Some(manifest))
                    if manifest.since.is_some() && manifest.summary().since <= upto =>
                {
                    return Ok((name.clone(), manifest, upto));
                }
                Ok(Some(_)) => break,
                Ok(None) => {}
                Err(error) if error.sqlstate == SqlState::IO_ERROR => return Err(error),
                Err(error) => warnings.push(skipped(name, &error)),
            }
        }
    }
    for name in before.iter().rev() {
        match Manifest::read(store, name).await {
            Ok(Some(manifest)) => {
                let timestamp = manifest.timestamp;
                warnings.extend(upto.and_then(|upto| fell_back(timestamp, upto)));
                return Ok((name.clone(), manifest, timestamp));
            }
            Ok(None) => {}
            Err(error) if error.sqlstate != SqlState::DATA_CORRUPTED => return Err(error),
            Err(error) if Manifest::is_empty(store, name).await => {
                warnings.push(skipped(name, &error));
            }
            Err(error) => {
                let hint = format!("AS OF SYSTEM TIME selects an older backup than \"{name}\".");
                return Err(error.with_hint(hint));
            }
        }
    }
    let when = if upto.is_some() { " of that time or before" } else { "" };
    let message = format!("there is no backup{when} at \"{url}\"");
    let error = SqlError::new(SqlState::UNDEFINED_FILE, message)
        .with_hint("SHOW BACKUPS FROM … lists those that are complete.");
    Err(match warnings.first() {
        Some(skipped) => error.with_detail(skipped.message.clone()),
        None => error,
    })
}

/// A warning if the restored timestamp is before the requested one. SQL timestamps have microsecond
/// precision.
fn fell_back(restored: Timestamp, requested: Timestamp) -> Option<SqlError> {
    let gap = requested.to_duration().saturating_sub(restored.to_duration());
    (gap >= Duration::from_micros(1)).then(|| {
        warning(format!(
            "the data is restored as of {}, earlier than the requested {}, and changes in between \
             are missing: no backup covers that moment (see restorable_since in SHOW BACKUPS)",
            store::shown(restored),
            store::shown(requested)
        ))
    })
}

/// A warning if the node has a key and a backup of the chain is not encrypted: anybody with write
/// access to the destination could have made it.
///
/// # Errors
/// `42501` if the node refuses such backups.
pub fn check_origin(store: &dyn Store, chain: &Chain) -> Result<Option<SqlError>, SqlError> {
    let Some(folder) = chain.unauthenticated() else { return Ok(None) };
    let message = format!(
        "backup \"{folder}\" is not encrypted, so the node's key does not prove its origin"
    );
    match store.accepts_unencrypted() {
        true => Ok(Some(warning(message))),
        false => Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .with_hint(format!("A node without {ENCRYPTED_ONLY} restores it."))),
    }
}
