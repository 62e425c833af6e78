//! Chooses the backup that a `RESTORE` means, and fails where that is in doubt (rule Z3).

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::Restored;
use quorate_proto::Timestamp;

use super::chain::Chain;
use super::manifest::{Manifest, skipped};
use super::sealed::ENCRYPTED_ONLY;
use super::store::{self, Store};

/// The number of manifests that are read at a time.
const READS_MAX: usize = 16;

/// What a `RESTORE` asks for.
pub(super) struct Request<'a> {
    pub store: &'a dyn Store,
    pub url: &'a str,
    /// The id of the restoring cluster.
    pub cluster: &'a str,
    pub wanted: &'a Restored,
    /// The last timestamp of the microsecond that `AS OF SYSTEM TIME` names.
    pub moment: Option<Timestamp>,
}

impl Request<'_> {
    /// Returns the folder and the manifest of the backup, and the timestamp that it restores.
    ///
    /// # Errors
    /// `58P01` if there is none, `55000` if another one may be meant, `XX001` if the newest one is
    /// damaged.
    pub async fn find(
        &self,
        warnings: &mut Vec<SqlError>,
    ) -> Result<(String, Manifest, Timestamp), SqlError> {
        let names = store::backups(self.store).await?;
        let mut found = None;
        for name in self.candidates(&names) {
            let manifest = self.read(name, warnings).await?;
            let Some(manifest) = manifest.filter(|manifest| self.is_covered_by(manifest)) else {
                continue;
            };
            if self.names(&manifest) || self.fits(&manifest) {
                found = Some((name, manifest));
                break;
            }
            // One that may be whole comes before one that is not.
            let is_better = |(_, known): &(_, Manifest)| manifest.is_whole() < known.is_whole();
            if found.as_ref().is_none_or(is_better) {
                found = Some((name, manifest));
            }
        }
        let Some((name, manifest)) = found else { return Err(self.missing(warnings)) };
        if !self.names(&manifest) {
            self.check_others(&names, &manifest).await?;
        }
        let timestamp = self.moment.unwrap_or(manifest.timestamp).min(manifest.timestamp);
        Ok((name.clone(), manifest, timestamp))
    }

    /// The folders that may have the backup, the best one first.
    fn candidates<'n>(&self, names: &'n [String]) -> Vec<&'n String> {
        let Some(moment) = self.moment else { return names.iter().rev().collect() };
        let micros = Duration::from_micros(moment.to_micros().cast_unsigned());
        let first = store::name(Timestamp::from_duration(micros));
        names.iter().filter(|name| **name >= first).collect()
    }

    /// Reads a manifest. A damaged one is skipped, unless it may be the newest backup.
    async fn read(
        &self,
        name: &str,
        warnings: &mut Vec<SqlError>,
    ) -> Result<Option<Manifest>, SqlError> {
        let error = match Manifest::read(self.store, name).await {
            Err(error) if error.sqlstate == SqlState::DATA_CORRUPTED => error,
            read => return read,
        };
        if self.moment.is_none() && !Manifest::is_empty(self.store, name).await {
            let hint = format!("AS OF SYSTEM TIME selects another backup than \"{name}\".");
            return Err(error.with_hint(hint));
        }
        warnings.push(skipped(name, &error));
        Ok(None)
    }

    fn is_covered_by(&self, manifest: &Manifest) -> bool {
        self.moment.is_none_or(|moment| {
            manifest.summary().since <= moment
                && moment.to_micros() <= manifest.timestamp.to_micros()
        })
    }

    /// Whether the statement names this very backup, by its timestamp.
    fn names(&self, manifest: &Manifest) -> bool {
        self.moment.is_some_and(|moment| moment.to_micros() == manifest.timestamp.to_micros())
    }

    /// A backup of some tables fits only a restore of those tables.
    fn fits(&self, manifest: &Manifest) -> bool {
        match (manifest.is_whole(), self.wanted) {
            (Some(true), _) | (None, Restored::Tables(_)) => true,
            // Another backup may cover the moment too, and be known to be whole.
            (None, _) => self.moment.is_none(),
            (_, Restored::Tables(names)) => names
                .iter()
                .all(|(name, _)| manifest.table_definitions().any(|of| of.name == *name)),
            _ => false,
        }
    }

    /// Fails if another backup of the location may be the one that is meant.
    async fn check_others(&self, names: &[String], chosen: &Manifest) -> Result<(), SqlError> {
        let is_foreign = !chosen.cluster.is_empty() && chosen.cluster != self.cluster;
        let may_lack =
            !matches!(self.wanted, Restored::Tables(_)) && chosen.is_whole() != Some(true);
        if !is_foreign && !may_lack {
            return Ok(());
        }
        let reads = Vec::from_iter(names.iter().rev().map(|name| readable(self.store, name)));
        let mut others = futures::stream::iter(reads).buffered(READS_MAX);
        // Only a proof may keep the history of a backup that may be whole from being restored.
        let needs_proof = self.moment.is_some() && chosen.is_whole().is_none();
        let mut later = BTreeSet::new();
        while let Some(other) = others.try_next().await? {
            let Some(other) = other else { continue };
            let mut lacks = || match needs_proof {
                true => proves_gap(&other, chosen, &mut later),
                false => has_more(&other, chosen),
            };
            let doubt = if is_foreign && other.is_of_other_cluster(&chosen.cluster) {
                "are of different clusters"
            } else if may_lack && lacks() {
                "do not cover the same tables"
            } else {
                continue;
            };
            let [first, second] = [chosen, &other].map(|of| store::shown(of.timestamp));
            let message = format!("the backups of {first} and {second} at \"{}\"", self.url);
            let hint = "Name a backup by its timestamp in AS OF SYSTEM TIME, or move the others \
                        to another location.";
            let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
            return Err(SqlError::new(state, format!("{message} {doubt}")).with_hint(hint));
        }
        Ok(())
    }

    fn missing(&self, warnings: &[SqlError]) -> SqlError {
        let when = self.moment.map(|moment| format!(" that covers {}", store::shown(moment)));
        let message = format!("there is no backup at \"{}\"{}", self.url, when.unwrap_or_default());
        let error = SqlError::new(SqlState::UNDEFINED_FILE, message).with_hint(
            "SHOW BACKUPS FROM … lists those that are complete. Each covers the time from its \
             restorable_since to its timestamp.",
        );
        match warnings.first() {
            Some(skipped) => error.with_detail(skipped.message.clone()),
            None => error,
        }
    }
}

/// The manifest of a folder, unless this node could not restore it.
async fn readable(store: &dyn Store, name: &str) -> Result<Option<Manifest>, SqlError> {
    match Manifest::read(store, name).await {
        Err(error) if error.sqlstate != SqlState::IO_ERROR => Ok(None),
        read => read,
    }
}

/// Whether another backup covers something that the chosen one, which may be of some tables, lacks.
fn has_more(other: &Manifest, chosen: &Manifest) -> bool {
    if chosen.is_whole().is_none() && other.timestamp > chosen.timestamp {
        return false;
    }
    let lacks = |name: &QualifiedName| chosen.table_definitions().all(|table| table.name != *name);
    if other.is_whole() == Some(true)
        && (chosen.is_whole().is_some()
            || other.cluster != chosen.cluster
            || other.has_state_of_cluster()
            || !defined_ids(other).is_subset(&defined_ids(chosen)))
    {
        return true;
    }
    match other.named.as_ref().filter(|names| !names.is_empty()) {
        Some(names) => names.iter().any(lacks),
        None => other.table_definitions().any(|of| of.partition_of.is_none() && lacks(&of.name)),
    }
}

/// The objects of a backup other than its tables.
fn defined_ids(manifest: &Manifest) -> BTreeSet<ObjectId> {
    let all = &manifest.definitions;
    let mut ids = BTreeSet::new();
    ids.extend(all.types.iter().map(|def| def.id));
    ids.extend(all.collations.iter().map(|def| def.id));
    ids.extend(all.sequences.iter().map(|sequence| sequence.definition.id));
    ids.extend(all.views.iter().map(|def| def.id));
    ids.extend(all.schemas.iter().map(|def| def.id));
    ids.extend(all.roles.iter().map(|def| def.id));
    ids.extend(all.routines.iter().map(|def| def.id));
    ids.extend(all.listed.iter().map(|def| def.id));
    ids
}

/// Whether another backup shows that a table which the chosen one lacks existed in its time. The
/// others come the newest first, and `later` collects such tables of those after the chosen one.
fn proves_gap(other: &Manifest, chosen: &Manifest, later: &mut BTreeSet<ObjectId>) -> bool {
    let kept = BTreeSet::from_iter(chosen.table_definitions().map(|table| table.id));
    let ids = other.tables.iter().map(|table| table.definition.id);
    let mut lacking = ids.filter(|id| other.cluster == chosen.cluster && !kept.contains(id));
    if other.timestamp > chosen.timestamp {
        later.extend(lacking);
        return false;
    }
    let is_within = other.timestamp >= chosen.summary().since;
    lacking.any(|id| is_within || later.contains(&id))
}

/// Refuses a chain that is not encrypted although the node has a key: anybody with write access to
/// the destination could have made it. Returns a warning if the node accepts such chains.
///
/// # Errors
/// `42501`
pub(super) fn check_origin(store: &dyn Store, chain: &Chain) -> Result<Option<SqlError>, SqlError> {
    let Some(folder) = chain.unauthenticated() else { return Ok(None) };
    let message = format!(
        "backup \"{folder}\" is not encrypted, so the node's key does not prove its origin"
    );
    match store.accepts_unencrypted() {
        true => Ok(Some(super::manifest::warning(message))),
        false => Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .with_hint(format!("A node with {ENCRYPTED_ONLY}=false restores it."))),
    }
}
