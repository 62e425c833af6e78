//! Copies a database: definitions get new ids, and rows get the corresponding keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use quorate_kvclient::Txn;
use quorate_planner::catalog::databases::copies::Definitions;
use quorate_planner::catalog::databases::scopes::kept_in;
use quorate_planner::catalog::databases::{DatabaseName, MAIN, missing};
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::references::renumbering::Renumbering;
use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::roles::defaults::id_of;
use quorate_planner::catalog::store::change::after;
use quorate_planner::catalog::store::codec;
use quorate_planner::catalog::{
    CatalogChange, CatalogSnapshot, IndexId, ObjectId, SequenceState, TableDef, sharding,
};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{Unread, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_planner::types::array::element_of;
use quorate_planner::types::{PgType, Reg, RowType};
use quorate_txn::injected_bugs::Bug;

use super::changer::SchemaChanger;
use crate::bulk::sinks::{IntoReader, Load};
use crate::bulk::sources::{Reader, Scan};
use crate::bulk::{self, Page, Transformation};
use crate::sequences::sequence_state;

/// Whether values of a type have oids of routines, schemas or collations, which a copy renumbers.
fn has_renumbered_oids(ty: PgType) -> bool {
    use Reg::{Collation, Namespace, Proc, Procedure};
    let ty = element_of(ty).unwrap_or(ty);
    matches!(Reg::of(ty), Some(Proc | Procedure | Namespace | Collation))
        || RowType::in_type(ty).is_some_and(|row| row.types().any(has_renumbered_oids))
}

/// The definition of a template's table that its copy starts from (rule D8).
fn copied(table: &TableDef) -> Result<TableDef, SqlError> {
    table.check_usable()?;
    if let Some(column) = table.visible_columns().find(|column| has_renumbered_oids(column.ty)) {
        let what = format!("a template with column {}.{}", table.name, column.name);
        return Err(SqlError::unsupported(what)
            .with_detail("The column has oids of objects, and the copy's objects get new ones.")
            .with_hint("Copy the database with pg_dump."));
    }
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

impl SchemaChanger {
    /// Writes the rows of a new database from its template, and returns its definitions.
    ///
    /// # Errors
    /// `3D000` if the template does not exist.
    pub(crate) async fn copied_database(
        &self,
        txn: &Arc<Txn>,
        (whole, creation): (&Arc<CatalogSnapshot>, &CatalogChange),
        (from, to): (&str, &str),
    ) -> Result<Vec<WriteOp>, SqlError> {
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
        let created = Arc::new(after(whole, creation)?).of(&Some(to.into()));
        let mut renumbering = Renumbering::default();
        renumbering.objects.extend(before.iter().zip(&tables).map(|(old, new)| (old.id, new.id)));
        renumbering.objects.insert(template_id, id_of(created.database()));
        let empty = CatalogSnapshot::default().with_access(created.access().clone());
        let others = others.copied_into(&empty, first + count, renumbering, &mut tables)?;
        sharding::rejoin(&Arc::new(empty), &mut tables)?;
        let mut definitions = others.writes()?;

        for table in &tables {
            definitions.push(codec::put_table(table)?);
        }
        let writes = kept_in(&Some(Arc::from(to)), definitions)?;
        for (old, new) in before.iter().zip(&tables) {
            let indexes = old.indexes.iter().map(|index| index.id).chain([IndexId::PRIMARY]);
            let indexes = BTreeSet::from_iter(indexes).into_iter();
            let left = Unread::new(indexes.flat_map(|id| old.index_spans(id)).collect());
            let mut sink = Load::new(&self.kv, &self.cluster, IntoReader).await?;
            bulk::run(&mut Scan { left, reader: Reader::In(txn) }, &Adopting(new), &mut sink)
                .await?;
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
