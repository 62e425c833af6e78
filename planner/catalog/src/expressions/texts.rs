//! The SQL texts that definitions contain.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_syntax::objects::{self, Kind};
use quorate_syntax::tree;
use quorate_types::PgType;
use quorate_types::array::{array_of, element_of};
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;

use crate::ids::{ColumnId, ObjectId};
use crate::references::{Referrer, Text};
use crate::routines::RoutineDef;
use crate::store::snapshot::{self, CatalogSnapshot};
use crate::tables::TableDef;
use crate::tables::columns::ColumnDef;
use crate::types::{TypeDef, TypeKind};

/// What an expression is for.
#[derive(Debug, Clone)]
pub enum Role {
    /// The default of a column.
    Default(ColumnDef),
    /// The value of a generated column.
    Generated(ColumnDef),
    /// The new value of a column whose type changes.
    Fill(ColumnDef),
    /// A condition on the rows of a table.
    Check,
    /// A condition on `VALUE`, which has this type.
    DomainCheck(PgType),
    /// The condition of a trigger, on the rows `old` and `new`.
    Trigger,
    /// A part of an index.
    IndexPart,
    /// The condition of a partial index.
    Predicate,
    /// A part of a partition key.
    PartitionKey,
    /// The time at which a row expires.
    Expiry,
}

impl Role {
    /// The name of such expressions in messages.
    pub fn place(&self) -> &'static str {
        match self {
            Self::Default(_) => "DEFAULT expressions",
            Self::Generated(_) => "column generation expressions",
            Self::Fill(_) => "transform expressions",
            Self::Check | Self::DomainCheck(_) => "check constraints",
            Self::IndexPart => "index expressions",
            Self::Trigger => "trigger WHEN conditions",
            Self::Predicate => "index predicates",
            Self::PartitionKey => "partition key expressions",
            Self::Expiry => "expiry expressions",
        }
    }

    /// Whether the expression is evaluated with its own settings instead of the session's.
    pub fn is_fixed(&self) -> bool {
        !matches!(self, Self::Default(_) | Self::Check | Self::DomainCheck(_) | Self::Trigger)
    }

    /// Whether the planner looks for the expression in queries.
    pub fn is_indexed(&self) -> bool {
        matches!(self, Self::IndexPart | Self::Predicate)
    }
}

/// Gives the new text of an expression; `None` to keep it.
pub type Rewrite<'f> = &'f mut dyn FnMut(&str, &Role) -> SqlResult<Option<String>>;

impl CatalogSnapshot {
    /// The name of an object other than a schema.
    pub fn name_by_id(&self, id: ObjectId) -> Option<&QualifiedName> {
        let table = self.table_by_id(id).map(|def| &def.name);
        let name = table.or_else(|| Some(&self.view_by_id(id)?.name));
        let name = name.or_else(|| Some(&self.sequence_by_id(id)?.name));
        let name = name.or_else(|| Some(&self.routine_by_id(id)?.name));
        let name = name.or_else(|| Some(&self.collation_by_id(id)?.name));
        let name = name.or_else(|| Some(&self.type_by_id(id)?.name));
        name.or_else(|| Some(&self.listed_by_id(id)?.name))
    }

    /// This catalog's version of a type, which may have other labels or another name elsewhere.
    pub fn type_like(&self, ty: PgType) -> PgType {
        let defined = |ty: PgType| Some(self.type_by_id(ObjectId::of_oid(ty.oid())?)?.ty());
        match element_of(ty) {
            Some(element) => defined(element).and_then(|ty| array_of(ty).ok()).unwrap_or(ty),
            None => defined(ty).unwrap_or(ty),
        }
    }

    /// The id of a table, view or sequence.
    pub fn id_of_relation(&self, name: &QualifiedName) -> Option<ObjectId> {
        snapshot::by_name(&self.names, name).copied()
    }

    /// The id of a user's type, or of the relation whose rows have that type.
    pub fn id_of_type(&self, name: &QualifiedName) -> Option<ObjectId> {
        self.user_type(name).map(|def| def.id).or_else(|| self.id_of_relation(name))
    }

    /// The columns that a query sees in a table or a view.
    pub fn columns_by_id(&self, id: ObjectId) -> Vec<ColumnDef> {
        let of_view = || self.view_by_id(id).map(|view| view.columns.clone());
        let of_table = |table: &Arc<TableDef>| {
            TableDef::readable(table).visible_columns().cloned().collect::<Vec<_>>()
        };
        self.table_by_id(id).map(of_table).or_else(of_view).unwrap_or_default()
    }

    /// The objects that a stored expression or query names.
    pub fn named_in(&self, sql: &str) -> BTreeSet<ObjectId> {
        let mut found = BTreeSet::from_iter(self.search_objects_in(sql).map(|def| def.id));
        let mut note = |kind, parts: &mut Vec<String>| {
            let name = match parts.as_slice() {
                [.., schema, name] => QualifiedName::new(schema, name),
                _ => QualifiedName::public(&parts.concat()),
            };
            found.extend(match kind {
                Kind::Relation => self.id_of_relation(&name),
                Kind::Type if quorate_types::PgType::by_name(&parts.join(".")).is_some() => None,
                Kind::Type => self.id_of_type(&name),
                Kind::Collation => self.made_collation(&name).map(|def| def.id),
                Kind::Operator => self.stored_operator(parts).map(|(def, _)| def.id),
                Kind::Function if parts.len() == 2 => self.range_type(&name).map(|def| def.id),
                Kind::Function => self.stored_routine(parts).map(|def| def.id),
            });
        };
        if let Ok(mut statement) = tree::query_or_write(sql) {
            objects::visit_mut(&mut statement, &mut note);
        } else if let Ok(mut expr) = tree::expression(sql) {
            objects::visit_mut(&mut expr, &mut note);
        }
        found
    }

    /// An object as messages call it.
    pub fn described(&self, id: ObjectId) -> String {
        if let Some(def) = self.routine_by_id(id) {
            return def.described(self);
        }
        if let Some(def) = self.listed_by_id(id) {
            let shown =
                |ty: &crate::routines::RoutineType| ty.sql(self, &crate::names::public_alone());
            return match &def.body {
                crate::listed::Listed::Cast(cast) => {
                    format!("cast from {} to {}", shown(&cast.types[0]), shown(&cast.types[1]))
                }
                _ => def.described(),
            };
        }
        let kind = match self.table_by_id(id) {
            Some(table) if table.materialized.is_some() => "materialized view",
            Some(_) => "table",
            None if self.view_by_id(id).is_some() => "view",
            None if self.collation_by_id(id).is_some() => "collation",
            None if self.type_by_id(id).is_some() => "type",
            None => "sequence",
        };
        format!("{kind} {}", self.name_by_id(id).map(QualifiedName::sql).unwrap_or_default())
    }
}

/// Whether a stored expression calls a function, be it a built-in one.
pub fn has_call(sql: &str) -> bool {
    let mut is_found = false;
    let mut note = |kind: Kind, _: &mut Vec<String>| is_found |= matches!(kind, Kind::Function);
    if let Ok(mut expr) = tree::expression(sql) {
        objects::visit_mut(&mut expr, &mut note);
    }
    is_found
}

impl TypeDef {
    /// Whether the type's expressions, if it has any, have their stored form.
    pub fn is_resolved(&self) -> bool {
        !matches!(&self.kind, TypeKind::Domain(domain) if !domain.resolved)
    }
}

impl RoutineDef {
    /// Replaces the defaults of the arguments, except those of pseudo-types.
    ///
    /// # Errors
    /// Those of `new`.
    pub fn rewrite_defaults(
        &mut self,
        catalog: &CatalogSnapshot,
        new: Rewrite<'_>,
    ) -> SqlResult<()> {
        self.rewrite_texts(|sql, text| match text {
            Text::Argument(name, ty) if let Some(ty) = ty.values(catalog)? => {
                new(sql, &Role::Default(ColumnDef::of(ColumnId(0), name.clone(), ty)))
            }
            _ => Ok(None),
        })
    }
}
