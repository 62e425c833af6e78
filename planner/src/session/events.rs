//! Calls the functions of event triggers, and tells them what a statement has done. That is found
//! by comparing the catalogs before and after it.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use quorate_bind::Context;
use quorate_bind::tree::RoutineCall;
use quorate_catalog::built_in::relation_oid;
use quorate_catalog::listed::ListedKind;
use quorate_catalog::listed::events::{COMMANDS, DROPPED, Event, EventTrigger};
use quorate_catalog::names::objects::Objects;
use quorate_catalog::names::{is_temporary, public_alone};
use quorate_catalog::roles::On;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::types::array_oid;
use quorate_catalog::{CatalogSnapshot, CheckDef, ObjectId, TableDef, TypeKind};
use quorate_ddl::DdlOp;
use quorate_ddl::tables::{Alteration, TableOp};
use quorate_ddl::types::{TypeAlteration, TypeOp};
use quorate_rows::Run;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use serde_json::{Value, json};

use super::identities::{Finder, Identity};
use crate::infoschema::attributes::{default_oid, expression_of};
use crate::infoschema::constraints::{check_oid, foreign_oid, key_oid, trigger_constraint_oid};
use crate::infoschema::views::rule_oid;
use crate::infoschema::{System, triggers};

/// What identifies an object through a rename: its definition, and which part of that it is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Whole,
    RowType,
    Array,
    Column(u32),
    Default(u32),
    /// A constraint with an index.
    Key(u32),
    /// Any other constraint.
    Constraint(String),
    /// The query of a view.
    Rule,
    Index(u32),
    Trigger(String),
    Policy(ObjectId),
}

impl Part {
    /// Whether it is listed when it is created or changed. Any part is listed when it is dropped.
    fn has_commands(&self) -> bool {
        matches!(
            self,
            Self::Whole | Self::Column(_) | Self::Index(_) | Self::Trigger(_) | Self::Policy(_)
        )
    }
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

    fn add_constraints(&mut self, id: ObjectId, all: impl Iterator<Item = (String, u32)>) {
        for (name, oid) in all {
            self.add((id, Part::Constraint(name)), ("pg_constraint", oid, 0), ());
        }
    }

    fn add_checks(&mut self, id: ObjectId, checks: &[CheckDef]) {
        let checks = checks.iter().enumerate();
        self.add_constraints(id, checks.map(|(at, of)| (of.name.clone(), check_oid(id, at))));
    }

    fn add_parts(&mut self, table: &TableDef, catalog: &CatalogSnapshot) {
        let id = table.id;
        let (row, array) = id.row_type_oids();
        self.add((id, Part::RowType), ("pg_type", row, 0), ());
        self.add((id, Part::Array), ("pg_type", array, 0), ());
        self.add((id, Part::Rule), ("pg_rewrite", rule_oid(id), 0), ());
        self.add_checks(id, &table.checks);
        let keys = table.foreign_keys.iter().enumerate();
        self.add_constraints(id, keys.map(|(at, key)| (key.name.clone(), foreign_oid(table, at))));
        for (place, (number, column)) in table.numbered_columns().enumerate() {
            if expression_of(catalog, column).is_some() {
                let oid = default_oid(table, place);
                self.add((id, Part::Default(column.id.0)), ("pg_attrdef", oid, 0), ());
            }
            self.add(
                (id, Part::Column(column.id.0)),
                ("pg_class", id.oid(), number.unsigned_abs().into()),
                &column.comment,
            );
        }
        for index in table.shown_indexes() {
            if index.constraint {
                let oid = key_oid(table, index);
                self.add((id, Part::Key(index.number())), ("pg_constraint", oid, 0), ());
            }
            self.add(
                (id, Part::Index(index.number())),
                ("pg_class", table.index_oid(index), 0),
                index,
            );
        }
        for (place, def) in table.rules.triggers.iter().enumerate() {
            let oid = triggers::trigger_oid(table, place);
            self.add((id, Part::Trigger(def.name.clone())), ("pg_trigger", oid, 0), def);
            let constraint = |_| (def.name.clone(), trigger_constraint_oid(table, place));
            self.add_constraints(id, def.constraint.map(constraint).into_iter());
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
        catalog.tables().for_each(|table| all.add_parts(table, catalog));
        catalog.views().for_each(|view| all.add_parts(&view.as_table(), catalog));
        for def in catalog.types() {
            all.add((def.id, Part::Array), ("pg_type", array_oid(def.id), 0), ());
            if let TypeKind::Domain(domain) = &def.kind {
                all.add_checks(def.id, &domain.checks);
            }
        }
        for def in catalog.collations() {
            let state = (&def.name, catalog.access().owner(On::Object(def.id)));
            all.add((def.id, Part::Whole), ("pg_collation", def.collation().oid(), 0), state);
        }
        for def in catalog.listed().filter(|def| def.kind() != ListedKind::EventTrigger) {
            let state = (def, catalog.owner_of_listed(def));
            all.add((def.id, Part::Whole), (def.kind().table(), def.oid, 0), state);
        }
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

/// Whether a statement renames a part that is known by its name.
fn only_renames(op: &DdlOp) -> bool {
    match op {
        DdlOp::Table(TableOp::Alter { alterations, .. }) => {
            alterations.iter().any(|one| matches!(one, Alteration::RenameConstraint(..)))
        }
        DdlOp::Type(TypeOp::Alter { alteration: TypeAlteration::RenameCheck(..), .. }) => true,
        _ => op.tag() == "ALTER TRIGGER",
    }
}

/// The names after `DROP CONSTRAINT`.
fn dropped_constraints(op: &DdlOp) -> Vec<&String> {
    match op {
        DdlOp::Table(TableOp::Alter { alterations, .. }) => {
            let names = alterations.iter().filter_map(|alteration| match alteration {
                Alteration::DropConstraint { name, .. } => Some(name),
                _ => None,
            });
            names.collect()
        }
        DdlOp::Type(TypeOp::Alter { alteration: TypeAlteration::DropCheck(name, _), .. }) => {
            vec![name]
        }
        _ => Vec::new(),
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
        report.add_dropped((&old, &new), before, (op, &named))?;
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

    fn add_dropped(
        &mut self,
        (old, new): (&Inventory, &Inventory),
        catalog: &Arc<CatalogSnapshot>,
        (op, named): (&DdlOp, &[QualifiedName]),
    ) -> SqlResult<()> {
        if only_renames(op) {
            return Ok(());
        }
        let altered = named.first().and_then(|name| catalog.id_of_relation(name));
        let constraints = dropped_constraints(op);
        for ((id, part), object) in &old.0 {
            let stays = |part| new.0.contains_key(&(*id, part));
            // The statement may have added another constraint with the name.
            let is_replaced = altered == Some(*id)
                && matches!(part, Part::Constraint(name) if constraints.contains(&name));
            if stays(part.clone()) && !is_replaced {
                continue;
            }
            let is_part = *part != Part::Whole && !stays(Part::Whole);
            if is_part && matches!(part, Part::Column(_)) {
                continue;
            }
            let Some(mut found) = identity(catalog, object)? else { continue };
            let is_original = !is_part
                && match part {
                    Part::Default(column) => {
                        self.tag.starts_with("ALTER") && stays(Part::Column(*column))
                    }
                    Part::Key(_) | Part::Constraint(_) => {
                        let name = found.arguments.last().or(found.names.last());
                        name.is_some_and(|name| constraints.contains(&name))
                    }
                    _ => self.is_about(&found, named),
                };
            let is_dependent = match part {
                Part::Whole => found.kind != "sequence",
                Part::Constraint(_) => found.kind == "table constraint",
                other => *other == Part::Rule,
            };
            if matches!(part, Part::Default(_)) {
                found.schema = found.names.first().cloned();
            }
            let mut row = described(object, &found);
            row["original"] = is_original.into();
            row["normal"] = (!is_original && is_dependent).into();
            self.dropped.push(row);
        }
        Ok(())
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
                || !key.1.has_commands()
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
