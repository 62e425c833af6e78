//! The references between definitions. Each kind of definition lists its own once, in
//! [`Referrer::references`]. `DROP`, `pg_depend`, renames, template copies and restores all work
//! from that list.
//!
//! * `definitions`: the references of each kind.
//! * [`renumbering`]: points them at the copies of their objects.

mod definitions;
pub mod new_oids;
pub mod renumbering;

use std::collections::BTreeSet;

use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;

use crate::expressions::texts::{Rewrite, Role};
use crate::ids::{ColumnId, ObjectId};
use crate::listed::ListedKind;
use crate::routines::{BodyForm, RoutineType, statements_of};
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::columns::DomainUse;

/// The part of a definition that holds a reference. A number is its place in its list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The definition itself, which cannot exist without the target.
    Whole,
    /// The type of a column.
    Column(usize),
    /// The default of a column, or of a domain.
    Default(usize),
    /// The expression of a generated column.
    Generated(usize),
    /// A constraint of a domain, as a column or another domain has copied it.
    DomainCopy,
    /// A `CHECK` constraint.
    Check(usize),
    /// An expression that indexes use.
    IndexExpression(ColumnId),
    /// A foreign key.
    ForeignKey(usize),
    /// The partition key.
    PartitionKey,
    /// The time at which a row expires.
    Expiry,
    /// The table of a partition, or of a sequence.
    Parent,
    /// A trigger.
    Trigger(usize),
    /// The state of a trigger for one partition.
    TriggerState,
    /// A policy.
    Policy(usize),
    /// The query of a view.
    Query,
    /// A column that the query reads of the target.
    QueryColumn(ColumnId),
    /// The primary key of the target, by which the query groups.
    QueryKey,
    /// The owner of an object.
    Owner,
    /// A privilege, by its grantee.
    Grant,
    /// A privilege on a built-in object, by its grantee.
    BuiltInGrant,
    /// The role that has granted a privilege.
    Grantor,
    /// A membership of a role, or a setting for it.
    Membership,
    /// Default privileges, by their role, schema or grantee.
    DefaultPrivileges,
    /// A table or a schema of a publication.
    Publication,
    /// The row filter of this table in a publication.
    RowFilter(ObjectId),
}

/// What an SQL text of a definition is.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "it only lasts for one visit")]
pub enum Text {
    /// An expression.
    Expression(Role),
    /// The default of a routine's argument with this name and type.
    Argument(String, RoutineType),
    /// A condition of a policy.
    Policy,
    /// The query of a view.
    Query,
    /// The body of a routine.
    Body(Option<BodyForm>),
}

impl Text {
    /// The pieces of such a text that keep the objects which they name from being dropped.
    pub fn binding_pieces<'s>(&self, sql: &'s str) -> Vec<&'s str> {
        match self {
            Self::Body(Some(BodyForm::Return | BodyForm::Atomic)) => statements_of(sql),
            Self::Body(_) => Vec::new(),
            _ => vec![sql],
        }
    }
}

/// What a reference points at.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it only lasts for one visit")]
pub enum Target<'d> {
    /// A relation, type, routine, schema or database.
    Object(&'d mut ObjectId),
    /// A role.
    Role(&'d mut ObjectId),
    /// A copy of the definition of a type, and of the domain over it.
    Type(&'d mut PgType, Option<&'d mut DomainUse>),
    /// A text search dictionary, which may be built in.
    Dictionary(&'d QualifiedName),
    /// The objects that a text names.
    Text(&'d mut String, Text),
}

/// Gets each reference, and may change its target. If it returns `false`, the part that holds the
/// reference is removed. Columns, partition keys, queries, owners and grantors always stay.
pub type Visitor<'v> = &'v mut dyn FnMut(Part, Target<'_>) -> bool;

/// A definition that refers to others.
pub trait Referrer: Clone {
    /// Visits all references.
    fn references(&mut self, visit: Visitor<'_>);

    /// Visits the references without changing them.
    fn inspect(&self, mut look: impl FnMut(Part, &Target<'_>)) {
        self.clone().references(&mut |part, target| {
            look(part, &target);
            true
        });
    }

    /// The texts through which the definition depends on other objects.
    fn texts(&self) -> Vec<String> {
        let mut texts = Vec::new();
        self.inspect(|part, target| match target {
            Target::Text(sql, text) if part != Part::DomainCopy => {
                texts.extend(text.binding_pieces(sql).into_iter().map(String::from));
            }
            _ => {}
        });
        texts
    }

    /// The roles that the definition names, each with the part that does.
    fn named_roles(&self) -> Vec<(Part, ObjectId)> {
        let mut roles = Vec::new();
        self.inspect(|part, target| {
            if let Target::Role(role) = target {
                roles.push((part, **role));
            }
        });
        roles
    }

    /// Replaces the texts for which `new` gives another, up to its first error.
    fn rewrite_texts(
        &mut self,
        mut new: impl FnMut(&str, &Text) -> SqlResult<Option<String>>,
    ) -> SqlResult<()> {
        let mut outcome = Ok(());
        self.references(&mut |_, target| {
            if let (Target::Text(sql, text), Ok(())) = (target, &outcome) {
                match new(sql, &text) {
                    Ok(Some(rewritten)) => *sql = rewritten,
                    Ok(None) => {}
                    Err(error) => outcome = Err(error),
                }
            }
            true
        });
        outcome
    }

    /// Replaces the expressions over rows and values.
    fn rewrite(&mut self, new: Rewrite<'_>) -> SqlResult<()> {
        self.rewrite_texts(|sql, text| match text {
            Text::Expression(role) => new(sql, role),
            _ => Ok(None),
        })
    }
}

impl CatalogSnapshot {
    /// The objects that a reference needs. Roles are not among them.
    pub fn objects_of(&self, target: &Target<'_>) -> BTreeSet<ObjectId> {
        match target {
            Target::Object(id) => BTreeSet::from([**id]),
            Target::Role(_) => BTreeSet::new(),
            Target::Dictionary(name) => BTreeSet::from_iter(
                self.listed_named(ListedKind::Dictionary, name).map(|def| def.id),
            ),
            Target::Type(ty, domain) => {
                let types = self.types().filter(|def| def.is_used_by(**ty, domain.as_deref()));
                let collations =
                    self.collations().filter(|def| domain.is_none() && def.is_in(**ty));
                types
                    .map(|def| def.id)
                    .chain(collations.map(|def| def.id))
                    .chain(self.tables_in(**ty))
                    .collect()
            }
            Target::Text(sql, text) => {
                text.binding_pieces(sql).into_iter().flat_map(|sql| self.named_in(sql)).collect()
            }
        }
    }
}
