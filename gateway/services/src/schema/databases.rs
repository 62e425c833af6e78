//! Copies a database: definitions get new ids, and rows get the corresponding keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_planner::catalog::databases::copies::Definitions;
use quorate_planner::catalog::databases::scopes::kept_in;
use quorate_planner::catalog::databases::{DatabaseName, MAIN, missing};
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::roles::{AccessDef, On, Sort};
use quorate_planner::catalog::schemas::SchemaDef;
use quorate_planner::catalog::store::change::after;
use quorate_planner::catalog::store::codec;
use quorate_planner::catalog::{
    CatalogChange, CatalogSnapshot, IndexId, ObjectId, SequenceState, TableDef, sharding,
};
use quorate_planner::error::SqlError;
use quorate_planner::full_name::{PUBLIC, parts};
use quorate_planner::kv::{KvTxn as _, ScanRequest, Unread, WriteOp};
use quorate_txn::injected_bugs::Bug;

use super::changer::SchemaChanger;
use crate::jobs;
use crate::sequences::sequence_state;

/// The definition of a template's table that its copy starts from (rule D8).
fn copied(table: &TableDef) -> Result<TableDef, SqlError> {
    table.check_usable()?;
    Ok(match Bug::UnfinishedCopied.is_injected() {
        true => table.clone(),
        false => table.clone().without_unfinished_work(),
    })
}

/// The privileges on the schema `public` and the default privileges of a template, for its copy.
fn copied_rights(
    template: &CatalogSnapshot,
    copy: &CatalogSnapshot,
    schemas: &[SchemaDef],
) -> Result<Vec<WriteOp>, SqlError> {
    let mut rows = Vec::new();
    let public = template.access().of(template.object(Sort::Schema, PUBLIC)?);
    if let (Some(public), On::Database(id)) = (public, copy.database()) {
        rows.push(AccessDef { on: On::Public(id), ..AccessDef::clone(public) });
    }
    let schema = |id| {
        let name = &template.schema_by_id(id)?.name;
        schemas.iter().find(|def| def.name == *name).map(|def| def.id)
    };
    let defaults = template.access().row_of(template.database()).defaults;
    let defaults = Vec::from_iter(defaults.iter().filter_map(|entry| entry.copied(schema, Some)));
    if !defaults.is_empty() {
        rows.push(AccessDef { defaults, ..copy.access().row_of(copy.database()) });
    }
    rows.iter().map(codec::put_access).collect()
}

impl SchemaChanger {
    /// Writes the rows of a new database from its template, and returns its definitions.
    ///
    /// # Errors
    /// `3D000` if the template does not exist.
    pub(crate) async fn copied_database(
        &self,
        txn: &Txn,
        (whole, creation): (&Arc<CatalogSnapshot>, &CatalogChange),
        (from, to): (&str, &str),
    ) -> Result<Vec<WriteOp>, SqlError> {
        let home: DatabaseName = match from {
            MAIN | "postgres" => None,
            name if whole.databases().any(|known| known == name) => Some(Arc::from(name)),
            name => return Err(missing(name)),
        };
        let catalog = whole.of(&home);
        let kept = |name: &str| !is_temporary(parts(name).0);
        let tables = catalog.tables().filter(|table| kept(&table.name));
        let before = tables.map(|table| copied(table)).collect::<Result<Vec<_>, _>>()?;
        let mut others = read_definitions(txn, &catalog).await?;
        others.access.retain(|def| matches!(def.on, On::Object(_)));
        let count = before.len() as u64;
        let storage = self.cluster.allocate_storage_ids(count + others.ids(&before) + 1).await?;
        let first = ObjectId(storage).unmarked().0;
        let ids: BTreeMap<ObjectId, ObjectId> =
            before.iter().map(|table| table.id).zip((storage..).map(ObjectId)).collect();
        let storage_since = self.kv.clock().now();
        let new = |table: &TableDef| {
            let id = ids.get(&table.id).copied().unwrap_or(table.id);
            TableDef { id: id.unmarked(), storage_id: id, storage_since, ..table.clone() }
        };
        let mut tables: Vec<TableDef> = before.iter().map(new).collect();
        let old_ids: Vec<ObjectId> = before.iter().map(|table| table.id).collect();
        let empty = CatalogSnapshot::default().with_access(whole.access().clone());
        let others = others.settle(&empty, first + count, &old_ids, &mut tables)?;
        sharding::rejoin(&Arc::new(empty), &mut tables)?;
        let mut definitions = others.writes()?;
        let created = Arc::new(after(whole, creation)?).of(&Some(to.into()));
        definitions.extend(copied_rights(&catalog, &created, &others.schemas)?);
        for table in &tables {
            definitions.push(codec::put_table(table)?);
        }
        let writes = kept_in(&Some(Arc::from(to)), definitions)?;
        for (old, new) in before.iter().zip(&tables) {
            let indexes = old.indexes.iter().map(|index| index.id).chain([IndexId::PRIMARY]);
            let indexes = BTreeSet::from_iter(indexes).into_iter();
            let mut left = Unread::new(indexes.flat_map(|id| old.index_spans(id)).collect());
            while let Some(span) = left.pop() {
                let page = txn.scan(ScanRequest::all(span)).await?;
                left.resume(page.resume);
                jobs::step(page.rows.len()).await?;
                for (key, value) in page.rows {
                    txn.write(WriteOp::put(new.adopted_key(&key), value))?;
                }
            }
        }
        Ok(writes)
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
