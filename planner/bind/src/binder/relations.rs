//! Tables, views and sequences in a query, and the privileges that using them needs.

use std::sync::Arc;

use quorate_catalog::built_in;
use quorate_catalog::names::{TEMPORARY, is_temporary, public_alone};
use quorate_catalog::policies::PolicyCommand;
use quorate_catalog::roles::Rights;
use quorate_catalog::roles::privileges::{Need, SECRET_TABLES};
use quorate_catalog::row::version;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{ColumnDef, ColumnId, IndexId, ObjectId, SequenceDef, TableDef};
use quorate_functions::session::{AS_OWNER, ESTIMATED_ROWS, IS_ACCESSIBLE, SEQUENCE_PLACE};
use quorate_syntax::names::folded;
use quorate_types::collation::{Bytewise, Derived, Origin};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::simple::object_ids;
use quorate_types::{PgType, Simple};
use sqlparser::ast;

use super::access::{Access, Reader};
use super::expr::name_parts;
use super::items::{Attribute, Item, Stored, StoredRow};
use super::stored::not_lifted;
use super::versions;
use super::{Binder, error};
use crate::tree::{Col, CompareOp, Expr, Kind, Op, Rel, SetOperator, SystemTable, Table};

/// Views within views that a statement may read.
const VIEWS_DEEP_MAX: usize = 100;

/// The type of a row's stored key.
pub(super) const ROW_KEY: PgType = PgType::Simple(Simple::Tid);

/// A column on which nothing can be granted, so reading it needs `SELECT` on the whole table.
pub(super) const WHOLE_TABLE: ColumnId = ColumnId(u32::MAX);

/// What the name of a relation refers to.
pub(super) enum Relation<'c> {
    Table(&'c Arc<TableDef>),
    View(&'c Arc<ViewDef>),
    Sequence(&'c SequenceDef),
    System(String, Arc<SystemTable>),
    SystemView { schema: String, name: String, query: String },
}

impl Relation<'_> {
    fn id(&self) -> Option<ObjectId> {
        match self {
            Self::Table(def) => Some(def.id),
            Self::View(def) => Some(def.id),
            Self::Sequence(def) => Some(def.id),
            Self::System(..) | Self::SystemView { .. } => None,
        }
    }
}

/// A table in a query.
pub(super) struct Opened {
    pub rel: Rel,
    pub item: Item,
    /// A column for each of the table's, hidden ones included.
    pub columns: Vec<Col>,
    pub key: Col,
}

/// A partition or a child in a query of its parent.
pub(super) struct Branch {
    rel: Rel,
    /// A column for each of its own.
    pub row: Vec<Col>,
    /// The values of the parent's columns, and of the key, `tableoid` and the version.
    pub values: Vec<Expr>,
}

/// The rows of all branches, in these columns.
pub(super) fn appended(columns: Vec<Col>, branches: Vec<Branch>) -> Rel {
    let (inputs, lists) = branches.into_iter().map(|branch| (branch.rel, branch.values)).unzip();
    Rel { op: Op::SetOperation(SetOperator::Append, columns, lists), inputs }
}

impl<'a> Binder<'a> {
    /// Records that the current reader needs a privilege. An empty list of columns means any one.
    pub(super) fn require(
        &mut self,
        relation: ObjectId,
        rights: Rights,
        columns: Option<Vec<ColumnId>>,
    ) -> usize {
        let Reader { role_of, is_resolved, depth, .. } = self.reader;
        let is_stored = is_resolved || self.purpose.refreshes && depth == 0;
        let need = Need { relation, rights, columns, role_of, is_stored };
        self.accesses.push(Access { need, is_needed: true, through: None });
        self.accesses.len() - 1
    }

    /// A statement that names an object needs `USAGE` on its schema. The names in a definition were
    /// checked when it was made.
    pub(super) fn require_name(&mut self, oid: u32) {
        let Some(id) = ObjectId::of_oid(oid) else { return };
        self.note_named(id);
        if !self.reader.is_stored {
            self.require(id, Rights::default(), None);
        }
    }

    /// Locking a row needs the privilege to update its table, and the views that lead to it.
    pub(super) fn lock_access(&mut self, access: usize) {
        let Access { need, through, .. } = &self.accesses[access];
        let need = Need { rights: Rights::UPDATE, columns: Some(Vec::new()), ..need.clone() };
        let through = *through;
        self.accesses.push(Access { need, is_needed: true, through: None });
        through.into_iter().for_each(|view| self.lock_access(view));
    }

    pub(super) fn needs(&self) -> Vec<Need> {
        let mut seen = std::collections::HashSet::new();
        let needed =
            self.accesses.iter().filter(|access| access.is_needed).map(|access| &access.need);
        needed.filter(|need| seen.insert(*need)).cloned().collect()
    }

    pub(super) fn check_database(&self, database: &str, name: &[String]) -> SqlResult<()> {
        if database == self.context.database {
            return Ok(());
        }
        let message =
            format!("cross-database references are not implemented: \"{}\"", name.join("."));
        error(SqlState::FEATURE_NOT_SUPPORTED, message)
    }

    /// The schemas in which a name is looked up, and its last part.
    fn schemas_for<'n>(&'n self, name: &'n [String]) -> SqlResult<(Vec<&'n str>, &'n str)> {
        let path = self.reader.path.iter().map(String::as_str);
        Ok(match name {
            // All system tables begin so, and making one to find that out is costly.
            [table] if table.starts_with("pg_") => {
                (["pg_catalog"].into_iter().chain(path).collect(), table)
            }
            [table] => (path.collect(), table),
            [schema, table] if schema == TEMPORARY => {
                (path.filter(|schema| is_temporary(schema)).collect(), table)
            }
            [schema, table] => (vec![schema], table),
            [database, rest @ ..] if rest.len() == 2 => {
                self.check_database(database, name).and_then(|()| self.schemas_for(rest))?
            }
            _ => {
                return Err(SqlError::syntax(format!(
                    "improper qualified name (too many dotted names): {}",
                    name.join(".")
                )));
            }
        })
    }

    pub(super) fn find_relation(&self, name: &[String]) -> SqlResult<Relation<'a>> {
        let catalog = &**self.context.catalog;
        let (schemas, table) = self.schemas_for(name)?;
        for schema in schemas {
            let full = QualifiedName::new(schema, table);
            let found = catalog
                .table(&full)
                .map(Relation::Table)
                .or_else(|| catalog.view(&full).map(Relation::View));
            if let Some(found) = found.or_else(|| catalog.sequence(&full).map(Relation::Sequence)) {
                return Ok(found);
            }
            let extension = || built_in::relation("pg_catalog", table)?.extension();
            let schema = if catalog.qualifies(schema, extension()) { "pg_catalog" } else { schema };
            let view = self.large_objects(schema, table);
            if let Some(query) = view.or_else(|| self.context.system.view(schema, table)) {
                let schema = schema.to_owned();
                let name = table.to_owned();
                return Ok(Relation::SystemView { schema, name, query });
            }
            if let Some(found) = self.context.system.table(schema, table, &self.context)? {
                return Ok(Relation::System(schema.to_owned(), found));
            }
            if catalog.index(&full).is_some() {
                return error(SqlState::WRONG_OBJECT_TYPE, format!("\"{table}\" is an index"));
            }
        }
        Err(SqlError::undefined_written_relation(&name.join(".")))
    }

    /// The oid of a relation of any kind. Knowing it needs no privilege.
    pub(super) fn relation_oid(&self, name: &[String]) -> SqlResult<Option<u32>> {
        let catalog = &**self.context.catalog;
        let (schemas, table) = self.schemas_for(name)?;
        if let [.., schema, _] = name
            && schema != TEMPORARY
            && !catalog.has_schema(schema)
        {
            return error(
                SqlState::INVALID_SCHEMA_NAME,
                format!("schema \"{schema}\" does not exist"),
            );
        }
        let oid = |schema| catalog.oid_of_relation(&QualifiedName::new(schema, table));
        Ok(schemas.into_iter().find_map(oid))
    }

    /// A relation that `FROM` names.
    pub(super) fn relation(
        &mut self,
        written: &ast::ObjectName,
        alias: Option<&ast::Ident>,
        is_only: bool,
    ) -> SqlResult<(Rel, Item)> {
        let name = name_parts(written);
        if let [name] = name.as_slice()
            && let Some(found) = self.read_named(name)?.or_else(|| self.transition_table(name))
        {
            return Ok(found);
        }
        let relation = self.find_relation(&name)?;
        let id = relation.id();
        let (rel, mut item) = match relation {
            Relation::Table(def) => {
                let alias = alias.map(folded);
                let Opened { rel, item, .. } =
                    self.open_table((def, is_only), alias.as_deref(), Rights::SELECT)?;
                // The caller applies the alias to the item, which then remembers the hidden name.
                let schema = def.name.schema();
                let name = def.name.local();
                Ok((
                    rel,
                    Item { name: Some(name.to_owned()), schema: Some(schema.to_owned()), ..item },
                ))
            }
            Relation::View(view) => self.open_view(view),
            Relation::Sequence(def) => self.open_sequence(def),
            Relation::System(schema, table) => self.open_system(schema, table),
            Relation::SystemView { schema, name, query } => {
                let (rel, item) = self.open_system_view(&query)?;
                Ok((rel, Item { name: Some(name), schema: Some(schema), ..item }))
            }
        }?;
        if self.notes.is_some() {
            item.relation = Some((id, item.schema.clone().unwrap_or_default()));
        }
        Ok((rel, item))
    }

    /// Records a dependency, and returns the size of the relation as the reader knows it.
    pub(super) fn note_read(&mut self, id: ObjectId, size: u32) -> u32 {
        let size = self
            .reader
            .known
            .iter()
            .find(|(known, _)| *known == id)
            .map_or(size, |(_, known)| *known);
        if self.reader.depth == 0 && self.reads.iter().all(|(known, _)| *known != id) {
            self.reads.push((id, size));
        }
        size
    }

    /// Opens a table for the current reader, who needs `rights` on it. This is the only way to a
    /// table's rows. Reading a column needs `SELECT` on it in any case. `is_only` leaves out the
    /// table's children, but not its partitions.
    pub(super) fn open_table(
        &mut self,
        (def, is_only): (&Arc<TableDef>, bool),
        alias: Option<&str>,
        rights: Rights,
    ) -> SqlResult<Opened> {
        def.check_usable()?;
        let def = TableDef::readable(def);
        let schema = def.name.schema();
        let local = def.name.local();
        let name = alias.unwrap_or(local);
        let access = self.require(def.id, Rights::SELECT, Some(Vec::new()));
        if rights != Rights::SELECT {
            self.accesses[access].is_needed = false;
            self.target_reads.push(access);
        }
        let columns = self.row_columns(&def, name);
        let key = self.new_column("key", ROW_KEY);
        let oid = self.new_column("tableoid", PgType::Oid);
        let version = self.new_column(versions::NAME, version::TYPE);
        let rel = match def.partitioning {
            Some(_) => self.partitions(&def, &columns, [key, oid, version])?,
            None if !is_only && self.context.catalog.children(def.id).next().is_some() => {
                let may_change = rights == Rights::UPDATE;
                self.with_children(&def, (&columns, [key, oid, version]), may_change)?
            }
            None => self.scan(&def, alias, &columns, [key, oid, version])?,
        };
        let mut rel = self.behind_barrier(rel, (&def, &columns), [key, oid])?;
        if rights == Rights::SELECT {
            self.admit(&mut rel, key, PolicyCommand::Select)?;
        }
        let size = self.note_read(def.id, def.size_for_reads());
        let next = def.first_unknown_column(size);
        let mut item = self.table_item(&def, &columns, Some(access), next);
        (item.name, item.schema) =
            (Some(name.to_owned()), alias.is_none().then(|| schema.to_owned()));
        // The key shows the values of the primary key, and the table those of the partition key.
        let guard = Some((access, WHOLE_TABLE));
        item.system.push(Attribute { guard, ..Attribute::new("tableoid", self.column(oid)) });
        item.system.push(Attribute {
            guard,
            ..Attribute::new("ctid", self.ctid(key, self.column(version))?)
        });
        item.version =
            Some(Attribute { guard, ..Attribute::new(versions::NAME, self.column(version)) });
        item.stored =
            Stored { rows: vec![StoredRow { table: def.id, key, access }], obstacle: None };
        Ok(Opened { rel, item, columns, key })
    }

    /// The access through which a write reads its own table, which no column has needed yet.
    pub(super) fn unread_access(&mut self, table: ObjectId) -> usize {
        let access = self.require(table, Rights::SELECT, Some(Vec::new()));
        self.accesses[access].is_needed = false;
        self.target_reads.push(access);
        access
    }

    /// New columns for a row of a table.
    pub(super) fn row_columns(&mut self, def: &TableDef, name: &str) -> Vec<Col> {
        let column = |column: &ColumnDef| {
            let col = self.new_column(&format!("{name}.{}", column.name), column.ty);
            self.columns[col.index()].domain =
                column.domain.as_ref().and_then(|domain| ObjectId::of_oid(domain.oid));
            let facts = &mut self.facts[col.index()];
            (facts.declared, facts.origin) = (column.ty, (def.id.oid(), def.column_number(column)));
            let declared = Derived::of_bytewise(column.bytewise(), Origin::Implicit);
            facts.collation = facts.collation.merged(declared);
            col
        };
        def.columns.iter().map(column).collect()
    }

    /// An item for the columns of a table whose ids are below `next`.
    pub(super) fn table_item(
        &self,
        def: &TableDef,
        columns: &[Col],
        access: Option<usize>,
        next: u32,
    ) -> Item {
        let visible = def
            .columns
            .iter()
            .zip(columns)
            .filter(|(column, _)| !column.hidden && column.id.0 < next);
        let attribute = |(column, col): (&ColumnDef, &Col)| Attribute {
            name: column.name.clone(),
            expr: self.column(*col),
            guard: access.map(|access| (access, column.id)),
            source: None,
        };
        let key =
            def.indexes.iter().find(|index| def.is_primary_key(index) && index.deferred.is_none());
        let key = key
            .iter()
            .flat_map(|index| &index.columns)
            .filter_map(|part| def.position(part.column));
        Item {
            row_type: self.context.catalog.row_type(&def.name),
            primary_key: key.map(|place| columns[place]).collect(),
            ..Item::new(Some(def.name.local().to_owned()), visible.map(attribute).collect())
        }
    }

    fn scan(
        &mut self,
        def: &Arc<TableDef>,
        alias: Option<&str>,
        columns: &[Col],
        [key, oid, version]: [Col; 3],
    ) -> SqlResult<Rel> {
        if def.materialized.as_ref().is_some_and(|materialized| !materialized.populated)
            && !self.purpose.fills
        {
            let message = format!("materialized view \"{}\" has not been populated", def.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Use the REFRESH MATERIALIZED VIEW command."));
        }
        let mut def = Arc::clone(def);
        if self.purpose.past {
            // Other indexes may be younger than what is read.
            Arc::make_mut(&mut def).indexes.retain(|index| index.id == IndexId::PRIMARY);
        }
        let parts = self.readable_parts(&mut def, columns);
        let table_oid = Expr::oid(def.id);
        let table = Table {
            def,
            alias: alias.map(str::to_owned),
            columns: columns.iter().copied().chain([version]).enumerate().collect(),
            key: Some(key),
            parts,
        };
        Ok(Rel::leaf(Op::Table(Box::new(table))).compute(vec![(oid, table_oid)]))
    }

    /// The tables that hold the rows of a table.
    pub(super) fn leaves(&self, def: &Arc<TableDef>) -> Vec<Arc<TableDef>> {
        let mut all = self.context.catalog.with_partitions(def);
        all.retain(|table| table.partitioning.is_none());
        all
    }

    /// The rows of all partitions. The privileges on the table suffice for them.
    fn partitions(
        &mut self,
        def: &Arc<TableDef>,
        columns: &[Col],
        extra: [Col; 3],
    ) -> SqlResult<Rel> {
        let leaves = self.leaves(def);
        let branches = leaves.iter().map(|leaf| self.descendant(def, &TableDef::readable(leaf)));
        Ok(appended([columns, &extra].concat(), branches.collect::<SqlResult<_>>()?))
    }

    pub(super) fn descendant(
        &mut self,
        parent: &TableDef,
        def: &Arc<TableDef>,
    ) -> SqlResult<Branch> {
        def.check_usable()?;
        let row = self.row_columns(def, def.name.local());
        let extra = [
            self.new_column("key", ROW_KEY),
            self.new_column("tableoid", PgType::Oid),
            self.new_column(versions::NAME, version::TYPE),
        ];
        let value = |column: &ColumnDef| {
            def.place_like(column).map_or(Expr::null(column.ty), |place| self.column(row[place]))
        };
        let values = parent.columns.iter().map(value).chain(extra.map(|col| self.column(col)));
        let values = values.collect();
        Ok(Branch { rel: self.scan(def, None, &row, extra)?, row, values })
    }

    /// Runs `bind` for the text of a definition, which sees nothing of the statement.
    pub(super) fn as_stored<T>(
        &mut self,
        view: Option<&ViewDef>,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        if self.reader.depth >= VIEWS_DEEP_MAX {
            return error(SqlState::STATEMENT_TOO_COMPLEX, "views are nested too deeply");
        }
        let reader = Reader {
            role_of: view.filter(|view| !view.security_invoker).map(|view| view.id),
            path: public_alone(),
            is_stored: true,
            is_fixed: false,
            is_resolved: true,
            known: view.map(|view| view.reads.clone()).unwrap_or_default(),
            first_level: self.levels.len(),
            first_named: self.named.len(),
            depth: self.reader.depth + 1,
        };
        let outer = std::mem::replace(&mut self.reader, reader);
        let bound = bind(self);
        self.reader = outer;
        bound
    }

    fn open_view(&mut self, view: &ViewDef) -> SqlResult<(Rel, Item)> {
        let access = self.require(view.id, Rights::SELECT, Some(Vec::new()));
        let count = self.note_read(view.id, view.columns.len() as u32) as usize;
        let (rel, mut item, columns) = self.view_query(view, access)?;
        let attribute = |(def, col): (&ColumnDef, Col)| Attribute {
            guard: Some((access, def.id)),
            ..Attribute::new(&def.name, self.column(col))
        };
        item.columns = view.columns.iter().zip(columns).take(count).map(attribute).collect();
        let schema = view.name.schema();
        let name = view.name.local();
        (item.name, item.schema) = (Some(name.to_owned()), Some(schema.to_owned()));
        Ok((rel, item))
    }

    /// The rows of a view, the item of its query, and the view's columns.
    pub(super) fn view_query(
        &mut self,
        view: &ViewDef,
        access: usize,
    ) -> SqlResult<(Rel, Item, Vec<Col>)> {
        let bound = quorate_syntax::tree::query(&view.sql)
            .and_then(|query| self.as_stored(Some(view), |binder| binder.typed_query(&query)));
        let (mut rel, mut item) = match bound {
            Err(error) if view.uses.is_none() => return Err(not_lifted(&view.name, &error)),
            bound => bound?.into_item(),
        };
        for inner in &mut self.accesses[access + 1..] {
            inner.through.get_or_insert(access);
        }
        if view.security_barrier {
            rel = rel.then(Op::Barrier);
        }
        // The view's own columns, so that a client sees them as the view's.
        let inner = std::mem::take(&mut item.columns);
        let mut values = Vec::new();
        for (number, (def, attribute)) in (1..).zip(view.columns.iter().zip(inner)) {
            let value = self.as_view_column(attribute.expr, def)?;
            let col = self.column_for(&format!("{}.{}", view.name.local(), def.name), &value);
            self.facts[col.index()].origin = (view.id.oid(), number);
            values.push((col, value));
        }
        let columns = values.iter().map(|(col, _)| *col).collect();
        Ok((rel.compute(values), item, columns))
    }

    fn open_sequence(&mut self, def: &SequenceDef) -> SqlResult<(Rel, Item)> {
        self.require(def.id, Rights::SELECT, None);
        self.note_read(def.id, 3);
        let oid = Expr::oid(def.id);
        let mut place =
            |is_called| self.call(SEQUENCE_PLACE, vec![oid.clone(), Expr::boolean(is_called)]);
        let last = place(false)?;
        let called = place(true)?;
        let row = vec![
            last,
            Expr::constant(Datum::Int(0), PgType::Int8),
            self.compare(CompareOp::Eq, called, Expr::int(1))?,
        ];
        let names = ["last_value", "log_cnt", "is_called"];
        let columns: Vec<Col> =
            names.iter().zip(&row).map(|(name, value)| self.column_for(name, value)).collect();
        let attributes = names
            .iter()
            .zip(&columns)
            .map(|(name, col)| Attribute::new(*name, self.column(*col)))
            .collect();
        let item = Item::new(Some(def.name.local().to_owned()), attributes);
        Ok((Rel::leaf(Op::Values(columns, vec![row])), item))
    }

    /// The number of a relation's rows changes without the catalog, so it is looked up for each
    /// row.
    fn with_estimated_rows(&mut self, rel: Rel, item: &mut Item) -> SqlResult<Rel> {
        let place = |name: &str| item.columns.iter().position(|attribute| attribute.name == name);
        let found = [("reltuples", "oid", -1), ("n_live_tup", "relid", 0)]
            .into_iter()
            .find_map(|(rows, oid, unknown)| Some((place(rows)?, place(oid)?, unknown)));
        let Some((rows, oid, unknown)) = found else { return Ok(rel) };
        let known = self.call(ESTIMATED_ROWS, vec![item.columns[oid].expr.clone()])?;
        let value = Expr::new(Kind::Coalesce, known.ty, vec![known, Expr::int(unknown)]);
        let value = self.cast(value, item.columns[rows].expr.ty)?;
        let col = self.column_for(&item.columns[rows].name, &value);
        item.columns[rows].expr = self.column(col);
        Ok(rel.compute(vec![(col, value)]))
    }

    /// The query for a system table of large objects, once the database has their tables.
    fn large_objects(&self, schema: &str, table: &str) -> Option<String> {
        let query = match (schema, table) {
            ("pg_catalog", "pg_largeobject_metadata") => "SELECT * FROM pg_list_large_objects()",
            ("pg_catalog", "pg_largeobject") => {
                "SELECT id AS loid, page AS pageno, data FROM pg_large_objects.pages"
            }
            _ => return None,
        };
        let pages = QualifiedName::new(quorate_catalog::routines::built_in::LARGE_OBJECTS, "pages");
        self.context.catalog.table(&pages).map(|_| query.to_owned())
    }

    fn open_system_view(&mut self, query: &str) -> SqlResult<(Rel, Item)> {
        let query = quorate_syntax::tree::query(query)?;
        let bound = self.as_stored(None, |binder| {
            // No routine of a user may take the place of a built-in one.
            binder.reader.path = Arc::default();
            binder.typed_query(&query)
        });
        Ok(bound?.into_item())
    }

    /// Every role may read the system tables.
    fn open_system(&mut self, schema: String, table: Arc<SystemTable>) -> SqlResult<(Rel, Item)> {
        /// PostgreSQL reserves the transaction ids below this one.
        const FIRST_XID: u32 = 3;
        let class = built_in::relation(&schema, &table.name);
        let oid = class.map_or(0, built_in::Row::oid);
        let is_table = class.is_some_and(|row| row.text("relkind") == "r");
        // The texts in PostgreSQL's own views come from functions.
        let is_view = schema == "pg_catalog" && class.is_some() && !is_table;
        let mut item =
            Item { schema: Some(schema), ..Item::new(Some(table.name.clone()), Vec::new()) };
        let mut columns = Vec::new();
        for (place, (name, ty)) in table.columns.iter().enumerate() {
            let col = self.new_column(&format!("{}.{name}", table.name), *ty);
            if !is_view {
                let collation = Derived::of_bytewise(Some(Bytewise::C), Origin::Weak);
                self.facts[col.index()].collation = collation;
            }
            item.columns.push(Attribute::new(name, self.column(col)));
            item.primary_key.extend((name == "oid").then_some(col));
            columns.push((place, col));
        }
        let col = self.new_column("tableoid", PgType::Oid);
        item.system.push(Attribute::new("tableoid", self.column(col)));
        let mut constants = vec![(col, Expr::constant(Datum::Int(oid.into()), PgType::Oid))];
        if is_table {
            // Tools read it to see whether a definition may have changed.
            let version =
                object_ids::bytes_of(FIRST_XID.wrapping_add(self.context.catalog.version() as u32));
            let xid = PgType::Simple(Simple::Xid);
            let col = self.new_column("xmin", xid);
            item.system.push(Attribute::new("xmin", self.column(col)));
            constants.push((col, Expr::constant(Datum::from(version), xid)));
        }
        if let Some((id, _)) = SECRET_TABLES.iter().find(|(_, name)| *name == table.name) {
            self.require(*id, Rights::SELECT, None);
        }
        self.shows_statistics |= table.name == "pg_stats";
        let rel = Rel::leaf(Op::System(table, columns));
        let mut rel = self.with_estimated_rows(rel, &mut item)?;
        if let Some(guard) = item.columns.pop_if(|attribute| attribute.name == SystemTable::GUARD) {
            let column = item
                .columns
                .iter()
                .find(|attribute| attribute.name == "column_name")
                .map_or(Expr::text(""), |attribute| attribute.expr.clone());
            if let Some(shown) = item.columns.iter_mut().find(|of| of.name == "view_definition") {
                let asked = vec![guard.expr.clone(), Expr::text(AS_OWNER)];
                let owns = self.call(IS_ACCESSIBLE, asked)?;
                let ty = shown.expr.ty;
                let branches = vec![owns, shown.expr.clone(), Expr::null(ty)];
                let value = Expr::new(Kind::Case, ty, branches);
                let col = self.column_for(&shown.name, &value);
                shown.expr = self.column(col);
                constants.push((col, value));
            }
            rel = rel.filter(vec![self.call(IS_ACCESSIBLE, vec![guard.expr, column])?]);
        }
        Ok((rel.compute(constants), item))
    }
}
