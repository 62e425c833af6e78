//! The definitions that the rows of a system table are made of.

use std::sync::Arc;

use quorate_catalog::built_in::{PG_CLASS, Row};
use quorate_catalog::roles::grants::shown;
use quorate_catalog::roles::{DATABASE_OWNER, On, role_oid};
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::routines::built_in::is_internal;
use quorate_catalog::schemas::SchemaDef;
use quorate_catalog::schemas::lookup::NO_PUBLIC;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ObjectId, SequenceDef, TableDef, TypeDef};
use quorate_ddl::print::Shown;
use quorate_types::names::QualifiedName;
use quorate_types::simple::system::AclItem;

/// The oid of the first role, which owns what is built in.
pub(super) const FIRST_ROLE: u32 = 10;

/// The source of a table's rows.
#[derive(Clone, Copy)]
pub(crate) struct About<'a> {
    /// The catalog.
    pub catalog: &'a Arc<CatalogSnapshot>,
    /// The database's name.
    pub database: &'a str,
    /// The schemas whose objects are shown without their schema.
    pub path: &'a [String],
    /// The objects whose rows are wanted, by id; `None` for all.
    pub only: Option<&'a [ObjectId]>,
    /// The name that these objects have, if they were found by it.
    pub name: Option<&'a str>,
}

impl<'a> About<'a> {
    /// For some objects of a catalog, outside of any session.
    pub fn some(catalog: &'a Arc<CatalogSnapshot>, only: &'a [ObjectId]) -> Self {
        Self { catalog, database: "", path: &[], only: Some(only), name: None }
    }

    pub fn shown(&self) -> Shown<'a> {
        super::shown(self.catalog, self.path)
    }

    /// The oid of the schema of an object.
    pub fn namespace(&self, name: &QualifiedName) -> u32 {
        self.catalog.schema_oid(name.schema()).unwrap_or(0)
    }

    /// The oid of an object's owner.
    pub fn owner(&self, on: On) -> u32 {
        let access = self.catalog.access();
        if access.follows_database(on) { DATABASE_OWNER.0 } else { role_oid(access.owner(on)) }
    }

    /// The name of an object's owner.
    pub fn owner_name(&self, id: ObjectId) -> &'a str {
        let access = self.catalog.access();
        access.name_of(access.owner(On::Object(id)))
    }

    /// An object's access control list; `None` while it has the default privileges.
    pub fn rights(&self, on: On) -> Option<Vec<String>> {
        let access = self.catalog.access();
        // `pg_dump` expects the privileges that PostgreSQL has granted on a new schema `public`.
        let of_public = || {
            let owner = DATABASE_OWNER.1;
            vec![format!("{owner}=UC/{owner}"), format!("=U/{owner}")]
        };
        let is_new = matches!(on, On::Public(_)) && access.of(on).is_none();
        let mut items = shown(access, on).or_else(|| is_new.then(of_public))?;
        if access.follows_database(on) {
            let owner = access.name_of(access.owner(on));
            for text in &mut items {
                let Ok(mut item) = AclItem::parse(text) else { continue };
                let roles = [&mut item.grantee, &mut item.grantor].into_iter();
                roles
                    .filter(|role| *role == owner)
                    .for_each(|role| *role = DATABASE_OWNER.1.into());
                *text = item.to_string();
            }
            items.sort_by_key(|item| !item.starts_with(DATABASE_OWNER.1));
        }
        Some(items)
    }

    /// The wanted objects among all of one kind.
    fn wanted<T, All: Iterator<Item = T>, Find: Fn(ObjectId) -> Option<T>>(
        &self,
        all: All,
        find: Find,
    ) -> impl Iterator<Item = T> + use<'a, T, All, Find> {
        let listed = self.only.into_iter().flatten().filter_map(move |id| find(*id));
        self.only.is_none().then_some(all).into_iter().flatten().chain(listed)
    }

    pub fn schemas(&self) -> impl Iterator<Item = &'a Arc<SchemaDef>> + use<'a> {
        let catalog = self.catalog;
        let all = self.wanted(catalog.schemas(), |id| catalog.schema_by_id(id));
        all.filter(|def| def.name.local != NO_PUBLIC)
    }

    pub fn tables(&self) -> impl Iterator<Item = &'a Arc<TableDef>> + use<'a> {
        let catalog = self.catalog;
        let all = self.wanted(catalog.tables(), |id| catalog.table_by_id(id));
        all.filter(|table| !is_internal(&table.name))
    }

    /// The tables that are no materialized views.
    pub fn base_tables(&self) -> impl Iterator<Item = &'a Arc<TableDef>> + use<'a> {
        self.tables().filter(|table| table.materialized.is_none())
    }

    pub fn views(&self) -> impl Iterator<Item = &'a Arc<ViewDef>> + use<'a> {
        let catalog = self.catalog;
        self.wanted(catalog.views(), |id| catalog.view_by_id(id))
    }

    pub fn sequences(&self) -> impl Iterator<Item = &'a SequenceDef> + use<'a> {
        let catalog = self.catalog;
        let all = self.wanted(catalog.sequences(), |id| catalog.sequence_by_id(id));
        all.filter(|def| !is_internal(&def.name))
    }

    pub fn types(&self) -> impl Iterator<Item = &'a Arc<TypeDef>> + use<'a> {
        let catalog = self.catalog;
        self.wanted(catalog.types(), |id| catalog.type_by_id(id))
    }

    pub fn routines(&self) -> impl Iterator<Item = &'a Arc<RoutineDef>> + use<'a> {
        let catalog = self.catalog;
        self.wanted(catalog.routines(), |id| catalog.routine_by_id(id))
    }

    /// The system tables and views.
    pub fn system_relations(&self) -> Vec<Row> {
        let mut rows = match (self.only, self.name) {
            (None, _) => Vec::from_iter(PG_CLASS.rows()),
            (_, name) => name.into_iter().flat_map(|name| PG_CLASS.named(name)).collect(),
        };
        rows.retain(|row| row.extension().is_none());
        rows
    }

    /// The columns of tables and views that clients see.
    pub fn columns(&self) -> impl Iterator<Item = (ObjectId, Vec<&'a ColumnDef>)> {
        let tables = self.tables().map(|table| (table.id, table.visible_columns().collect()));
        let views = self.views().map(|view| (view.id, view.columns.iter().collect()));
        tables.chain(views)
    }

    /// The table that a partition belongs to.
    pub fn parent(&self, table: &TableDef) -> Option<&'a TableDef> {
        self.catalog.table_by_id(table.partition_of.as_ref()?.parent).map(AsRef::as_ref)
    }
}
