//! The named objects of a catalog, and the links by which they are found without a search.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use quorate_types::RowType;
use quorate_types::array::element_of;
use quorate_types::names::{QualifiedName, SchemaName};

use super::codec::Definition;
use crate::collations::CollationDef;
use crate::ids::ObjectId;
use crate::listed::ListedDef;
use crate::references::Referrer;
use crate::routines::RoutineDef;
use crate::schemas::SchemaDef;
use crate::sequences::SequenceDef;
use crate::tables::TableDef;
use crate::tables::columns::ColumnDef;
use crate::triggers::TriggerFunction;
use crate::types::TypeDef;
use crate::views::ViewDef;

/// A definition that catalogs of several versions share.
#[derive(Debug, Clone)]
pub(crate) enum Object {
    Table(Arc<TableDef>),
    Type(Arc<TypeDef>),
    Collation(Arc<CollationDef>),
    Sequence(Arc<SequenceDef>),
    View(Arc<ViewDef>),
    Schema(Arc<SchemaDef>),
    Routine(Arc<RoutineDef>),
    Listed(Arc<ListedDef>),
}

/// A property that few objects have. A catalog has an index from each to its objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    /// A table has a foreign key to this one.
    RefersTo(ObjectId),
    /// A table is a partition of this one.
    PartitionOf(ObjectId),
    /// A table inherits from this one.
    Inherits(ObjectId),
    /// A sequence belongs to a column of this table.
    OwnedBy(ObjectId),
    /// A trigger of a table calls this routine.
    Calls(ObjectId),
    /// A stored expression of a table has the word with this hash.
    HasWord(u64),
    /// An object is in the schema whose name has this hash.
    InSchema(u64),
    /// A table has policies.
    Policies,
    /// A table is a materialized view.
    Materialized,
    /// A table has a column or an index expression whose values contain rows.
    StoresRows,
    /// A table sets its own retention or placement.
    Placed,
    /// A table is in a shard group.
    Sharded,
    /// A table has a vector index.
    VectorIndex,
    /// The rows of a table expire.
    Expiry,
    /// A table is or has been a reference table.
    Reference,
    /// A table is being changed, or has an index that awaits a rebuild.
    Unfinished,
    /// A table stores values of expressions that were computed before the newest change of results.
    OlderMeanings,
    /// A table stands in for a definition that cannot be used.
    Damaged,
}

impl Link {
    /// The links by which definitions refer to an object that must exist.
    pub(crate) fn all_to(id: ObjectId) -> [Self; 5] {
        [Self::RefersTo, Self::PartitionOf, Self::Inherits, Self::OwnedBy, Self::Calls]
            .map(|link| link(id))
    }

    /// The object of such a link.
    pub(crate) fn target(self) -> Option<ObjectId> {
        match self {
            Self::RefersTo(id)
            | Self::PartitionOf(id)
            | Self::Inherits(id)
            | Self::OwnedBy(id)
            | Self::Calls(id) => Some(id),
            _ => None,
        }
    }

    /// The link of the objects in a schema.
    pub(crate) fn of_schema(name: &SchemaName) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self::InSchema(hasher.finish())
    }

    /// A link for each run of letters and digits in a text. An expression that names an object has
    /// all the links of the name.
    pub(crate) fn of_words(text: &str) -> impl Iterator<Item = Self> {
        text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty()).map(
            |word| {
                let mut hasher = DefaultHasher::new();
                word.to_lowercase().hash(&mut hasher);
                Self::HasWord(hasher.finish())
            },
        )
    }
}

impl From<Definition> for Object {
    fn from(definition: Definition) -> Self {
        match definition {
            Definition::Table(def) => Self::Table(Arc::from(def)),
            Definition::Type(def) => Self::Type(Arc::new(def)),
            Definition::Collation(def) => Self::Collation(Arc::new(def)),
            Definition::Sequence(def) => Self::Sequence(Arc::new(def)),
            Definition::View(def) => Self::View(Arc::new(def)),
            Definition::Schema(def) => Self::Schema(Arc::new(def)),
            Definition::Routine(def) => Self::Routine(Arc::new(def)),
            Definition::Listed(def) => Self::Listed(Arc::new(def)),
        }
    }
}

impl Object {
    pub fn id(&self) -> ObjectId {
        match self {
            Self::Table(def) => def.id,
            Self::Type(def) => def.id,
            Self::Collation(def) => def.id,
            Self::Sequence(def) => def.id,
            Self::View(def) => def.id,
            Self::Schema(def) => def.id,
            Self::Routine(def) => def.id,
            Self::Listed(def) => def.id,
        }
    }

    /// The name. That of a schema has no other schema.
    pub fn name(&self) -> QualifiedName {
        match self {
            Self::Table(def) => def.name.clone(),
            Self::Type(def) => def.name.clone(),
            Self::Collation(def) => def.name.clone(),
            Self::Sequence(def) => def.name.clone(),
            Self::View(def) => def.name.clone(),
            Self::Routine(def) => def.name.clone(),
            Self::Listed(def) => def.name.clone(),
            Self::Schema(def) => {
                QualifiedName::public(&def.name.local).with_database(def.name.database.as_deref())
            }
        }
    }

    /// A copy of the definition.
    pub fn definition(&self) -> Definition {
        match self {
            Self::Table(def) => Definition::Table(Box::new(TableDef::clone(def))),
            Self::Type(def) => Definition::Type(TypeDef::clone(def)),
            Self::Collation(def) => Definition::Collation(CollationDef::clone(def)),
            Self::Sequence(def) => Definition::Sequence(SequenceDef::clone(def)),
            Self::View(def) => Definition::View(ViewDef::clone(def)),
            Self::Schema(def) => Definition::Schema(SchemaDef::clone(def)),
            Self::Routine(def) => Definition::Routine(RoutineDef::clone(def)),
            Self::Listed(def) => Definition::Listed(ListedDef::clone(def)),
        }
    }

    pub fn links(&self) -> Vec<Link> {
        let mut links = match self {
            Self::Table(def) => links_of(def),
            Self::Sequence(def) => Vec::from_iter(def.owner.map(|(table, _)| Link::OwnedBy(table))),
            Self::View(_) | Self::Type(_) | Self::Collation(_) | Self::Routine(_) => Vec::new(),
            Self::Schema(_) | Self::Listed(_) => return Vec::new(),
        };
        links.push(Link::of_schema(self.name().parent()));
        links
    }
}

pub(super) fn links_of(table: &TableDef) -> Vec<Link> {
    let has_rows =
        |column: &ColumnDef| RowType::in_type(element_of(column.ty).unwrap_or(column.ty)).is_some();
    let is_placed = table.gc_window_s.is_some() || table.is_placed();
    let is_unfinished = table.before.is_some()
        || table.held
        || table.indexes.iter().any(|index| index.stale || index.is_being_built());
    let single = [
        table.partition_of.as_ref().map(|of| Link::PartitionOf(of.parent)),
        table.materialized.as_ref().map(|_| Link::Materialized),
        table.columns.iter().chain(&table.computed).any(has_rows).then_some(Link::StoresRows),
        is_placed.then_some(Link::Placed),
        table.rules.policies.first().map(|_| Link::Policies),
        table.sharding.as_ref().map(|_| Link::Sharded),
        table.vector_indexes().next().map(|_| Link::VectorIndex),
        table.expiry.as_ref().map(|_| Link::Expiry),
        table.reference.map(|_| Link::Reference),
        is_unfinished.then_some(Link::Unfinished),
        table.has_older_meanings().then_some(Link::OlderMeanings),
        table.damage.as_ref().map(|_| Link::Damaged),
    ];
    let keys = table.foreign_keys.iter().map(|key| Link::RefersTo(key.parent));
    let keys = keys.chain(table.parents.iter().copied().map(Link::Inherits));
    let calls = table.rules.triggers.iter().filter_map(|trigger| match trigger.function {
        TriggerFunction::Routine(id) => Some(Link::Calls(id)),
        TriggerFunction::BuiltIn(_) => None,
    });
    let texts = table.texts();
    let words = texts.iter().flat_map(|sql| Link::of_words(sql));
    keys.chain(calls).chain(words).chain(single.into_iter().flatten()).collect()
}
