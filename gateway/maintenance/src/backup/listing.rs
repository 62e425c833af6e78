//! Lists the backups at a destination, and checks that a new one belongs there.

use quorate_planner::error::{SqlError, SqlState};

use super::Summary;
use super::manifest::{Manifest, skipped};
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

/// Checks that a backup of this cluster and this node may follow the newest one (rule Z3).
///
/// # Errors
/// `55000` if that is of another cluster, `42501` if it is encrypted and the node has no key.
pub(super) async fn check_destination(store: &dyn Store, cluster: &str) -> Result<(), SqlError> {
    let names = match store::backups(store).await {
        // The first backup creates the destination.
        Err(error) if error.sqlstate == SqlState::UNDEFINED_FILE => return Ok(()),
        names => names?,
    };
    for name in names.iter().rev() {
        match Manifest::read(store, name).await {
            Ok(Some(manifest)) if manifest.is_of_other_cluster(cluster) => {
                let message = format!("backup \"{name}\" at this location is of another cluster");
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint("A location holds the backups of one cluster. Use another one."));
            }
            Ok(Some(_)) => break,
            Err(error) if error.sqlstate != SqlState::DATA_CORRUPTED => return Err(error),
            // The backup is unfinished, damaged, or encrypted with an earlier key.
            Ok(None) | Err(_) => {}
        }
    }
    Ok(())
}
