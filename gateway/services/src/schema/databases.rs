//! Copies a database: definitions get new ids, and rows get the corresponding keys.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_kvclient::Txn;
use quorate_planner::catalog::databases::copies::Definitions;
use quorate_planner::catalog::databases::scopes::kept_in;
use quorate_planner::catalog::databases::{DatabaseName, MAIN, missing};
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::references::new_oids::NewOids;
use quorate_planner::catalog::references::renumbering::Renumbering;
use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::roles::defaults::id_of;
use quorate_planner::catalog::store::change::after;
use quorate_planner::catalog::store::codec;
use quorate_planner::catalog::{
    CatalogChange, CatalogSnapshot, IndexId, KeptPlacement, ObjectId, SequenceState, TableDef,
    sharding,
};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{Unread, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_planner::stored_rows::backfill::Backfill;
use quorate_planner::stored_rows::renumbered::Renumbered;
use quorate_txn::injected_bugs::Bug;

use super::changer::SchemaChanger;
use crate::bulk::sinks::{IntoReader, Load};
use crate::bulk::sources::{Reader, Scan};
use crate::bulk::{self, Page, Transformation};
use crate::sequences::sequence_state;

/// The definition of a template's table that its copy starts from (rule D8).
fn copied(table: &TableDef) -> Result<TableDef, SqlError> {
    table.check_usable()?;
    Ok(match Bug::UnfinishedCopied.is_injected() {
        true => table.clone(),
        false => table.clone().without_unfinished_work(),
    })
}

/// The rows and index entries of a table under the keys of its copy.
struct Adopting<'a>(&'a TableDef);

#[async_trait]
impl Transformation for Adopting<'_> {
    async fn writes(&self, page: &Page) -> Result<Vec<WriteOp>, SqlError> {
        let rows = page.rows.iter();
        Ok(rows.map(|(key, value)| WriteOp::put(self.0.adopted_key(key), value.clone())).collect())
    }
}

/// The rows of a table that name objects under the keys of its copy, with new index entries.
struct Renumbers<'a> {
    table: &'a TableDef,
    renumbered: Renumbered,
    backfill: Backfill,
}

#[async_trait]
impl Transformation for Renumbers<'_> {
    async fn writes(&self, page: &Page) -> Result<Vec<WriteOp>, SqlError> {
        let rows = page.rows.iter();
        let adopted = rows.map(|(key, value)| (self.table.adopted_key(key), value.clone()));
        let rows = self.renumbered.rows(&Vec::from_iter(adopted))?;
        self.backfill.with_entries(&rows, &page.reader()).await
    }
}

/// The ids of a copy, and the binding placements of its storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CopyPlaces {
    ids: Range<u64>,
    pub placements: Vec<KeptPlacement>,
}

/// How an attempt to copy a database has ended.
pub(crate) enum Copied {
    /// The rows are written, and these are the definitions.
    Done(Vec<WriteOp>),
    /// Nothing is written, because this storage must be placed first (rule I9).
    Unplaced(CopyPlaces),
}

impl SchemaChanger {
    /// Writes the rows of a new database from its template. `placed` is what an earlier attempt has
    /// asked for.
    ///
    /// # Errors
    /// `3D000` if the template does not exist.
    pub(crate) async fn copied_database(
        &self,
        txn: &Arc<Txn>,
        (whole, creation): (&Arc<CatalogSnapshot>, &CatalogChange),
        (from, to): (&str, &str),
        placed: Option<CopyPlaces>,
    ) -> Result<Copied, SqlError> {
        let home: DatabaseName = match from {
            MAIN | "postgres" => None,
            name if whole.databases().any(|known| known == name) => Some(Arc::from(name)),
            name => return Err(missing(name)),
        };
        let catalog = whole.of(&home);
        let kept = |name: &QualifiedName| !is_temporary(name.schema());
        let tables = catalog.tables().filter(|table| kept(&table.name));
        let before = tables.map(|table| copied(table)).collect::<Result<Vec<_>, _>>()?;
        let mut others = read_definitions(txn, &catalog).await?;
        let template_id = id_of(catalog.database());
        others.access.retain(|def| matches!(def.on, On::Object(_)) || id_of(def.on) == template_id);
        // As in PostgreSQL, the copy does not get the settings of its template.
        others.access.iter_mut().for_each(|def| def.settings.clear());
        let count = before.len() as u64;
        let needed = count + others.ids(&before) + 1;
        let storage = match &placed {
            Some(CopyPlaces { ids, .. }) if ids.end - ids.start == needed => ids.start,
            _ => self.cluster.allocate_storage_ids(needed).await?,
        };
        let first = ObjectId(storage).unmarked().0;
        let ids: BTreeMap<ObjectId, ObjectId> =
            before.iter().map(|table| table.id).zip((storage..).map(ObjectId)).collect();
        let storage_since = self.kv.clock().now();
        let new = |table: &TableDef| {
            let id = ids.get(&table.id).copied().unwrap_or(table.id);
            TableDef { id: id.unmarked(), storage_since, ..table.clone().copied_to(id) }
        };
        let mut tables: Vec<TableDef> = before.iter().map(new).collect();
        let with_database = Arc::new(after(whole, creation)?);
        let created = with_database.of(&Some(to.into()));
        let mut renumbering = Renumbering::default();
        renumbering.objects.extend(before.iter().zip(&tables).map(|(old, new)| (old.id, new.id)));
        renumbering.objects.insert(template_id, id_of(created.database()));
        let empty = created.emptied();
        let (others, renumbering) =
            others.copied_into(&empty, first + count, renumbering, &mut tables)?;
        let empty = Arc::new(empty);
        sharding::rejoin(&empty, &mut tables)?;
        let oids = Arc::new(renumbering.oids(&before));
        for table in &mut tables {
            // The entries of renumbered rows are computed anew, and the centroids are not copied.
            if Renumbered::new(table, &oids)?.is_some() {
                *table = table.clone().untrained();
            }
        }
        let copy = Arc::new(others.added_to(&empty, &tables)?);
        let placements = copy.new_binding_placements(tables.iter().map(|table| table.id), whole);
        let places = CopyPlaces { ids: storage..storage + needed, placements };
        if !places.placements.is_empty() && placed.as_ref() != Some(&places) {
            return Ok(Copied::Unplaced(places));
        }
        let mut definitions = others.writes()?;
        for table in &tables {
            definitions.push(codec::put_table(table)?);
        }
        let writes = kept_in(&Some(Arc::from(to)), definitions)?;
        self.copy_rows(txn, (&before, &tables), &copy, &oids).await?;
        Ok(Copied::Done(writes))
    }

    /// Writes the rows of some tables into their copies, whose catalog is `copy`.
    async fn copy_rows(
        &self,
        txn: &Arc<Txn>,
        (before, tables): (&[TableDef], &[TableDef]),
        copy: &Arc<CatalogSnapshot>,
        oids: &Arc<NewOids>,
    ) -> Result<(), SqlError> {
        for (old, new) in before.iter().zip(tables) {
            let mut indexes = BTreeSet::from([IndexId::PRIMARY]);
            let transformation: Box<dyn Transformation + Send> = match Renumbered::new(new, oids)? {
                Some(renumbered) => {
                    let backfill =
                        self.backfiller.planner.backfill(&Arc::new(new.clone()), copy)?;
                    Box::new(Renumbers { table: new, renumbered, backfill })
                }
                None => {
                    indexes.extend(old.indexes.iter().map(|index| index.id));
                    Box::new(Adopting(new))
                }
            };
            let left = Unread::new(indexes.iter().flat_map(|id| old.index_spans(*id)).collect());
            let mut sink = Load::new(&self.kv, IntoReader);
            bulk::run(&mut Scan { left, reader: Reader::In(txn) }, &*transformation, &mut sink)
                .await?;
        }
        Ok(())
    }
}

/// Collects the definitions of a catalog, with the sequence values that `txn` reads.
///
/// # Errors
/// A sequence cannot be read.
pub async fn read_definitions(
    txn: &Txn,
    catalog: &CatalogSnapshot,
) -> Result<Definitions, SqlError> {
    let mut definitions = Definitions::of(catalog);
    for sequence in &mut definitions.sequences {
        SequenceState { last: sequence.last, called: sequence.called } =
            sequence_state(txn, &sequence.definition).await?;
    }
    Ok(definitions)
}
