//! Calls the functions of event triggers, and tells them what a statement has done. That is found
//! by comparing the catalogs before and after it.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use quorate_bind::Context;
use quorate_bind::tree::RoutineCall;
use quorate_catalog::built_in::relation_oid;
use quorate_catalog::listed::events::{COMMANDS, DROPPED, Event, EventTrigger};
use quorate_catalog::names::objects::Objects;
use quorate_catalog::names::{is_temporary, public_alone};
use quorate_catalog::roles::On;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_ddl::DdlOp;
use quorate_ddl::tables::{Alteration, TableOp};
use quorate_rows::Run;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use serde_json::{Value, json};

use super::identities::{Finder, Identity};
use crate::infoschema::{System, triggers};

/// What identifies an object through a rename: its definition, and which part of that it is.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Whole,
    RowType,
    RowArray,
    Column(u32),
    Index(u32),
    Trigger(String),
    Policy(ObjectId),
}

/// An object as `pg_depend` refers to it, with a hash of its definition.
struct Object {
    class: &'static str,
    oid: u32,
    column: u32,
    state: u64,
}

#[derive(Default)]
struct Inventory(BTreeMap<(ObjectId, Part), Object>);

impl Inventory {
    fn add(
        &mut self,
        key: (ObjectId, Part),
        (class, oid, column): (&'static str, u32, u32),
        def: impl Hash,
    ) {
        let mut state = DefaultHasher::new();
        def.hash(&mut state);
        self.0.insert(key, Object { class, oid, column, state: state.finish() });
    }

    fn add_parts(&mut self, table: &TableDef) {
        let id = table.id;
        let (row, array) = id.row_type_oids();
        self.add((id, Part::RowType), ("pg_type", row, 0), ());
        self.add((id, Part::RowArray), ("pg_type", array, 0), ());
        for (number, column) in table.numbered_columns() {
            self.add(
                (id, Part::Column(column.id.0)),
                ("pg_class", id.oid(), number.unsigned_abs().into()),
                &column.comment,
            );
        }
        for index in table.shown_indexes() {
            self.add(
                (id, Part::Index(index.number())),
                ("pg_class", table.index_oid(index), 0),
                index,
            );
        }
        for (place, def) in table.rules.triggers.iter().enumerate() {
            let oid = triggers::trigger_oid(table, place);
            self.add((id, Part::Trigger(def.name.clone())), ("pg_trigger", oid, 0), def);
        }
        for def in &table.rules.policies {
            self.add((id, Part::Policy(def.id)), ("pg_policy", def.id.oid(), 0), def);
        }
    }

    fn of(catalog: &CatalogSnapshot) -> Self {
        let mut all = Self::default();
        macro_rules! add_each {
            ($defs:expr, $class:literal) => {
                for def in $defs {
                    let owner = catalog.access().owner(On::Object(def.id));
                    all.add((def.id, Part::Whole), ($class, def.id.oid(), 0), (def, owner));
                }
            };
        }
        add_each!(catalog.schemas(), "pg_namespace");
        add_each!(catalog.tables(), "pg_class");
        add_each!(catalog.views(), "pg_class");
        add_each!(catalog.sequences(), "pg_class");
        add_each!(catalog.types(), "pg_type");
        add_each!(catalog.routines(), "pg_proc");
        catalog.tables().for_each(|table| all.add_parts(table));
        catalog.views().for_each(|view| all.add_parts(&view.as_table()));
        all
    }
}

fn identity(catalog: &Arc<CatalogSnapshot>, object: &Object) -> SqlResult<Option<Identity>> {
    let path = &public_alone();
    let context = Context { catalog, path, database: "", system: &System };
    let finder = Finder { context, objects: Objects { catalog, path } };
    finder.identity(object.class, object.oid, object.column)
}

fn described(object: &Object, found: &Identity) -> Value {
    let schema =
        found.schema.as_deref().map(|name| if is_temporary(name) { "pg_temp" } else { name });
    json!({
        "class": relation_oid(PG_CATALOG, object.class),
        "oid": object.oid,
        "column": object.column,
        "kind": found.kind,
        "schema": schema,
        "name": found.name.as_ref().filter(|_| object.column == 0),
        "identity": found.identity,
        "names": found.names,
        "arguments": found.arguments,
    })
}

/// The partitioned table of an `ATTACH PARTITION` or a `DETACH PARTITION`.
fn parent_in(op: &DdlOp) -> Option<&QualifiedName> {
    let DdlOp::Table(TableOp::Alter { alterations, .. }) = op else { return None };
    match alterations.first()? {
        Alteration::Attach(parent, _) | Alteration::Detach(parent) => Some(parent),
        _ => None,
    }
}

/// What a statement has done.
#[derive(Debug, Default)]
pub struct Report {
    tag: String,
    commands: Vec<Value>,
    dropped: Vec<Value>,
}

impl Report {
    /// The report for a statement that has not begun.
    pub fn before(op: &DdlOp) -> Self {
        Self { tag: op.tag().to_owned(), ..Self::default() }
    }

    /// The report for a statement that has turned one catalog into another.
    ///
    /// # Errors
    /// A definition is damaged.
    pub fn after(op: &DdlOp, [before, after]: [&Arc<CatalogSnapshot>; 2]) -> SqlResult<Self> {
        let mut report = Self::before(op);
        let old = Inventory::of(before);
        let new = Inventory::of(after);
        let named = op.named_objects();
        for (key, object) in old.0.iter().filter(|(key, _)| !new.0.contains_key(key)) {
            let is_part = key.1 != Part::Whole && !new.0.contains_key(&(key.0, Part::Whole));
            let is_implied =
                is_part && matches!(key.1, Part::Column(_)) || report.tag == "ALTER TRIGGER";
            let Some(found) = identity(before, object)?.filter(|_| !is_implied) else { continue };
            let is_original = !is_part && report.is_about(&found, &named);
            let mut row = described(object, &found);
            row["original"] = is_original.into();
            row["normal"] =
                (!is_original && key.1 == Part::Whole && found.kind != "sequence").into();
            report.dropped.push(row);
        }
        if matches!(&*report.tag, "GRANT" | "REVOKE") {
            report.commands.push(json!({ "tag": report.tag }));
        } else if let Some(id) = parent_in(op).and_then(|name| after.id_of_relation(name)) {
            let parent = &new.0[&(id, Part::Whole)];
            if let Some(found) = identity(after, parent)? {
                let mut row = described(parent, &found);
                row["tag"] = report.tag.clone().into();
                report.commands.push(row);
            }
        } else if !report.tag.starts_with("DROP") {
            report.add_commands((&old, &new), after, &named)?;
        }
        Ok(report)
    }

    /// Whether the statement's tag and names are those of an object.
    fn is_about(&self, found: &Identity, named: &[QualifiedName]) -> bool {
        let subject = self.tag.split_once(' ').map_or("", |words| words.1).to_lowercase();
        let is_kind = match (subject.trim_end_matches(" as"), found.kind.as_str()) {
            ("domain", "type") | ("into", "table") | ("routine", "function" | "procedure") => true,
            ("owned", "schema") => true,
            ("table", "table column") => self.tag.starts_with("ALTER"),
            (subject, kind) => subject == kind,
        };
        let is_named = |name: &QualifiedName| {
            found
                .names
                .iter()
                .any(|part| part.rsplit('.').next() == Some(name.local()) || part == name.local())
        };
        is_kind && (!self.tag.starts_with("DROP") || named.is_empty() || named.iter().any(is_named))
    }

    fn add_commands(
        &mut self,
        (old, new): (&Inventory, &Inventory),
        catalog: &Arc<CatalogSnapshot>,
        named: &[QualifiedName],
    ) -> SqlResult<()> {
        let is_comment = self.tag == "COMMENT";
        for (key, object) in &new.0 {
            let known = old.0.get(key);
            let is_column = matches!(key.1, Part::Column(_));
            if known.is_some_and(|known| known.state == object.state)
                || matches!(key.1, Part::RowType | Part::RowArray)
                || is_column && !is_comment
            {
                continue;
            }
            let Some(found) = identity(catalog, object)? else { continue };
            let tag = match known {
                _ if is_comment || self.is_about(&found, named) => self.tag.clone(),
                None if found.kind == "schema"
                    && found.names.iter().any(|name| is_temporary(name)) =>
                {
                    continue;
                }
                None => format!("CREATE {}", found.kind.to_uppercase()),
                Some(_) => continue,
            };
            if is_comment {
                // The comment on a part also changes its table, which comes first.
                self.commands.clear();
            }
            let mut row = described(object, &found);
            row["tag"] = tag.into();
            self.commands.push(row);
        }
        Ok(())
    }

    /// Whether the statement has an event.
    pub fn has(&self, event: Event) -> bool {
        event != Event::Drop || !self.dropped.is_empty()
    }

    /// Calls the function of a trigger.
    ///
    /// # Errors
    /// Those of the function.
    pub async fn fire(&self, trigger: &EventTrigger, run: &Run) -> SqlResult<()> {
        let Some(def) = run.catalog.routine_by_id(trigger.function) else { return Ok(()) };
        let mut def = RoutineDef::clone(def);
        let text = |rows: &[Value]| Value::from(rows).to_string();
        let dropped =
            if trigger.event == Event::Drop { text(&self.dropped) } else { String::new() };
        def.properties
            .settings
            .extend([(COMMANDS.to_owned(), text(&self.commands)), (DROPPED.to_owned(), dropped)]);
        let call = RoutineCall::new(Arc::new(def), Arc::default(), PgType::Void)?;
        let about = vec![trigger.event.name().to_owned().into(), self.tag.clone().into()];
        Arc::clone(&run.session).call_routine(Arc::new(call), about, run).await.map(drop)
    }
}
