//! The cluster format that a change of the catalog needs. Older nodes could not read it.

use quorate_types::collation::BYTEWISE;
use quorate_types::full_name::local;
use quorate_types::keyenc::has_sort_bytes;
use quorate_types::{Element, PgType, Simple};

use crate::bounds::Strategy;
use crate::change::CatalogChange;
use crate::codec::{Definition, definition_in};
use crate::defs::DomainUse;
use crate::grants::{AccessOp, Objects};
use crate::operations::{Alteration, DdlOp, NewColumn, NewType};
use crate::role_ops::RoleOp;
use crate::roles::Sort;
use crate::routines::changes::RoutineOp;
use crate::sharding::GROUP_FORMAT;
use crate::snapshot::CatalogSnapshot;
use crate::triggers::{TriggerAction, TriggerOp};
use crate::type_ddl::NewKind;
use crate::views::RelationKind;

/// The format of the cluster from which on a type can be stored.
pub(crate) fn format_of(ty: PgType) -> u32 {
    match ty {
        _ if quorate_functions::extensions::has_type(ty) => POLICY_FORMAT,
        PgType::Simple(Simple::Collated(_))
        | PgType::Array(Element::Simple(Simple::Collated(_))) => POLICY_FORMAT,
        PgType::Simple(own) | PgType::Array(Element::Simple(own)) if own > Simple::RegConfig => {
            RANGE_FORMAT
        }
        PgType::Array(Element::Byte | Element::RegClass | Element::RegType) => BOUND_FORMAT,
        PgType::Wide(..) => POLICY_FORMAT,
        PgType::RegClass => PARTITION_FORMAT,
        PgType::Rounded(..) | PgType::Array(Element::Rounded(..)) => ROUNDED_FORMAT,
        PgType::Simple(_) | PgType::Array(Element::Simple(_)) => SCHEMA_FORMAT,
        PgType::Enum(_) | PgType::Array(Element::Enum(_)) => NEW_FORMAT,
        PgType::Json | PgType::Jsonb | PgType::Time | PgType::Array(_) => 5,
        _ => 1,
    }
}

/// The first format with user-defined types, alterations of tables and CHECK constraints.
const NEW_FORMAT: u32 = 6;
/// The first format with expression and partial indexes, generated columns, and tables that are
/// copied.
const COPY_FORMAT: u32 = 7;
/// The first format with schemas, and the types of [`quorate_types::simple`].
const SCHEMA_FORMAT: u32 = 8;
/// The first format with partitioned tables, and columns of type `regclass`.
pub const PARTITION_FORMAT: u32 = 10;

/// The first format with roles and their rights.
pub const ROLE_FORMAT: u32 = 11;

/// The first format with ranges, bit strings, composite types and the settings of `ALTER SYSTEM`.
const RANGE_FORMAT: u32 = 12;

/// The first format with views with `security_invoker`.
const INVOKER_FORMAT: u32 = 13;

/// The first format with definitions that refer to objects by id, and settings for a database.
pub const BOUND_FORMAT: u32 = 14;

/// The first format with resolved definitions, and with NaN in a `numeric` that has a precision.
pub const RESOLVED_FORMAT: u32 = 17;

/// The format from which on inverted indexes are built. Before it they are only recorded.
pub const INVERTED_FORMAT: u32 = 15;

/// The first format with types with fewer digits of a second, databases, and indexes that are built
/// concurrently.
pub const ROUNDED_FORMAT: u32 = 9;

/// The first format with routines and triggers.
pub const ROUTINE_FORMAT: u32 = 18;

/// The first format with aggregates, transition tables, nested domains, the row types of tables in
/// columns, and foreign keys that reference partitioned tables.
pub const AGGREGATE_FORMAT: u32 = 19;

/// The first format whose nodes enforce policies, check options, security barriers and
/// exclusion constraints, and know collations and the types of more extensions.
pub const POLICY_FORMAT: u32 = 23;

impl DdlOp {
    /// The types of the columns that the statement creates or changes.
    fn types(&self) -> Vec<PgType> {
        let known = |ty: &NewType| match ty {
            NewType::Known(ty) => Some(*ty),
            NewType::Named { .. } | NewType::Collated(..) => None,
        };
        match self {
            Self::CreateTable { columns, .. } => {
                columns.iter().filter_map(|column| known(&column.ty)).collect()
            }
            Self::CreateOf(new) => new.query.columns.iter().map(|(_, ty)| *ty).collect(),
            Self::AlterTable { alterations, .. } => {
                let changed = alterations.iter().filter_map(|alteration| match alteration {
                    Alteration::AddColumn { column, .. } => known(&column.ty),
                    Alteration::SetType(_, ty, _) => known(ty),
                    _ => None,
                });
                changed.collect()
            }
            Self::CreateType { kind: NewKind::Domain { ty, .. }, .. } => {
                known(ty).into_iter().collect()
            }
            _ => vec![],
        }
    }

    /// The format a cluster must have: nodes of older releases cannot read the definition.
    pub fn format(&self) -> u32 {
        self.types().into_iter().map(format_of).max().unwrap_or(1).max(self.own_format())
    }

    fn is_about_partitions(&self) -> bool {
        match self {
            Self::CreateTable { partitioning, partition_of, .. } => {
                partitioning.is_some() || partition_of.is_some()
            }
            Self::AlterTable { alterations, .. } => {
                alterations.iter().any(|a| matches!(a, Alteration::Attach(..) | Alteration::Detach))
            }
            _ => false,
        }
    }

    /// The options that the statement gives a view.
    pub fn view_options(&self) -> Option<&crate::view_options::ViewOptions> {
        match self {
            Self::CreateOf(new) => Some(&new.options),
            Self::AlterRelation { alterations, .. } => match alterations.as_slice() {
                [Alteration::SetViewOptions(options)] => Some(options),
                _ => None,
            },
            _ => None,
        }
    }

    /// Whether the statement makes a collation, or gives one to a column or a domain.
    fn collates(&self) -> bool {
        let has = |ty: &NewType| match ty {
            NewType::Collated(_, name) => !BYTEWISE.contains(&local(name)),
            _ => false,
        };
        match self {
            Self::CreateType { kind: NewKind::Collation(..), .. } => true,
            Self::CreateType { kind: NewKind::Domain { ty, .. }, .. } => has(ty),
            Self::CreateTable { columns, .. } => columns.iter().any(|column| has(&column.ty)),
            Self::CreateIndex(new) => new
                .clone()
                .expressions()
                .any(|it| it.ty.is_some_and(|ty| format_of(ty) == POLICY_FORMAT)),
            Self::AlterTable { alterations, .. } => alterations.iter().any(|it| match it {
                Alteration::AddColumn { column, .. } => has(&column.ty),
                Alteration::SetType(_, ty, _) => has(ty),
                _ => false,
            }),
            _ => false,
        }
    }

    fn own_format(&self) -> u32 {
        let sets_sharding = |it: &Alteration| matches!(it, Alteration::SetSharding(_));
        let excludes = |it: &Alteration| matches!(it, Alteration::AddExclusion(_));
        let is_newest = match self {
            Self::Policy(op) if op.adds() => return POLICY_FORMAT,
            _ if self.collates() => return POLICY_FORMAT,
            Self::CreateTable { exclusions, .. } if !exclusions.is_empty() => return POLICY_FORMAT,
            Self::AlterTable { alterations, .. } if alterations.iter().any(excludes) => {
                return POLICY_FORMAT;
            }
            Self::CreateTable { options, .. } if !options.sharding.is_empty() => {
                return GROUP_FORMAT;
            }
            _ if self
                .view_options()
                .is_some_and(|it| it.checks() || it.security_barrier == Some(true)) =>
            {
                return POLICY_FORMAT;
            }
            Self::Trigger(TriggerOp { action: TriggerAction::Create(new), .. })
                if new.def.timing == crate::rules::Timing::InsteadOf =>
            {
                return POLICY_FORMAT;
            }
            Self::CreateOf(new) if !new.sharding.is_empty() => return GROUP_FORMAT,
            Self::AlterTable { alterations, .. } if alterations.iter().any(sets_sharding) => {
                return GROUP_FORMAT;
            }
            Self::Routine(RoutineOp::Create(new)) => new.aggregate.is_some(),
            Self::Trigger(TriggerOp { action: TriggerAction::Create(new), .. }) => {
                new.def.has_transition_tables()
            }
            _ => false,
        };
        if is_newest { AGGREGATE_FORMAT } else { self.earlier_format() }
    }

    fn earlier_format(&self) -> u32 {
        if let Self::Routine(RoutineOp::Create(_))
        | Self::Trigger(TriggerOp { action: TriggerAction::Create(_), .. })
        | Self::Access(AccessOp::Grant {
            on: Objects::Later { sort: Sort::Routine, .. },
            ..
        }) = self
        {
            return ROUTINE_FORMAT;
        }
        if self.view_options().is_some_and(|it| it.security_invoker == Some(true)) {
            return INVOKER_FORMAT;
        }
        if self.temporary().is_some() {
            // The statement may create the schema too.
            return SCHEMA_FORMAT;
        }
        if self.is_about_partitions() {
            return PARTITION_FORMAT;
        }
        match self {
            Self::CreateTable { columns, uniques, .. }
                if columns.iter().any(|column| column.generated.is_some())
                    || uniques.iter().any(|key| key.nulls_equal || !key.include.is_empty()) =>
            {
                COPY_FORMAT
            }
            Self::Schema(_) => SCHEMA_FORMAT,
            Self::Database(_) => ROUNDED_FORMAT,
            Self::Role(RoleOp::SetInDatabase { .. }) => BOUND_FORMAT,
            Self::Role(op) if op.joins_predefined() => BOUND_FORMAT,
            Self::Withdraw(_)
            | Self::CreateType { kind: NewKind::Composite(_), .. }
            | Self::Role(RoleOp::SetForAll { .. }) => RANGE_FORMAT,
            Self::Role(_) | Self::Access(_) => ROLE_FORMAT,
            Self::CreateIndex(new) if new.online => ROUNDED_FORMAT,
            Self::CreateIndex(new) if new.is_new() => COPY_FORMAT,
            Self::CreateOf(new) if new.kind == RelationKind::Table => 1,
            Self::CreateOf(_) | Self::DropView { .. } => COPY_FORMAT,
            Self::Hold(_) | Self::Rewrite(_) => COPY_FORMAT,
            Self::Load(_) => quorate_proto::PARTS_FORMAT,
            Self::AlterTable { alterations, .. } if alterations.iter().any(Alteration::is_new) => {
                COPY_FORMAT
            }
            Self::CreateTable { checks, foreign_keys, .. }
                if !checks.is_empty() || !foreign_keys.is_empty() =>
            {
                NEW_FORMAT
            }
            Self::CreateTable { columns, .. } => {
                let is_new = |column: &NewColumn| {
                    column.sequence.is_some() || matches!(column.ty, NewType::Named { .. })
                };
                if columns.iter().any(is_new) { NEW_FORMAT } else { 1 }
            }
            Self::AlterTable { .. }
            | Self::CreateType { .. }
            | Self::AlterType { .. }
            | Self::DropType { .. }
            | Self::CreateSequence { .. }
            | Self::AlterSequence { .. }
            | Self::DropSequence { .. }
            | Self::Comment { .. } => NEW_FORMAT,
            _ => 1,
        }
    }
}

impl CatalogChange {
    /// Whether the change stores a table or a type that needs [`AGGREGATE_FORMAT`].
    pub fn needs_aggregate_format(&self, catalog: &CatalogSnapshot) -> bool {
        let is_nested = |domain: &DomainUse| domain.is_array || domain.base.is_some();
        let has_rows = |ty| catalog.tables_in(ty).next().is_some();
        let needs = |write| match definition_in(write) {
            Ok(Some(Definition::Table(table))) => {
                let mut parents =
                    table.foreign_keys.iter().map(|key| match key.parent == table.id {
                        true => Some(&*table),
                        false => catalog.table_by_id(key.parent).map(AsRef::as_ref),
                    });
                parents.any(|parent| parent.is_some_and(|it| it.partitioning.is_some()))
                    || table
                        .columns
                        .iter()
                        .any(|it| has_rows(it.ty) || it.domain.iter().any(is_nested))
            }
            Ok(Some(Definition::Type(def))) => {
                has_rows(def.ty()) || def.domain().iter().any(is_nested)
            }
            _ => false,
        };
        self.writes.iter().any(needs)
    }

    /// The format that its keys need, if they are of a type or kind that older releases lack.
    pub fn format_of_keys(&self) -> Option<u32> {
        let is_new = |ty: PgType| has_sort_bytes(ty) && ty != PgType::Simple(Simple::Citext);
        let needs = |write| {
            let Ok(Some(Definition::Table(table))) = definition_in(write) else { return false };
            let made = table.indexes.iter().flat_map(|index| &index.columns);
            made.filter_map(|part| table.part(part.column)).any(|column| is_new(column.ty))
                || table.indexes.iter().any(|index| index.deferred.is_some())
                || table.partitioning.as_ref().is_some_and(|by| by.strategy == Strategy::Hash)
        };
        self.writes.iter().any(needs).then_some(RANGE_FORMAT)
    }
}
