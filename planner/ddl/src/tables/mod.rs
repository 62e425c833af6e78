//! Tables: `CREATE`, `ALTER`, `DROP` and `TRUNCATE`.

pub(crate) mod alter;
pub(crate) mod alter_relation;
pub mod alter_syntax;
pub mod bind;
pub mod binding;
pub mod buckets;
pub mod change;
pub mod copying;
pub(crate) mod definitions;
pub(crate) mod expiry;
mod identity;
pub(crate) mod like;
mod names;
pub mod options;
pub(crate) mod parameters;
pub(crate) mod places;
pub mod recording;
pub(crate) mod refusals;
mod rights;
pub mod sharding;
pub(crate) mod stored_key;
pub(crate) mod syntax;
pub mod work;

use quorate_catalog::partitions::Partitioning;
use quorate_catalog::{ColumnId, DefaultExpr, NewType, ObjectId};
use quorate_types::PgType;
use quorate_types::names::QualifiedName;

use self::like::Like;
use self::options::TableOptions;
use self::sharding::ShardOptions;
use crate::constraints::foreign_keys::NewForeignKey;
use crate::constraints::use_index::UseIndex;
use crate::constraints::{NewCheck, NewExclusion, NewKey};
use crate::partitions::NewBound;
use crate::sequences::SequenceOptions;
use crate::statement::DdlOp;
use crate::views::options::ViewOptions;

/// A column of a `CREATE TABLE`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewColumn {
    /// The column's name.
    pub name: String,
    /// The column's type.
    pub ty: NewType,
    /// Whether the column may hold NULL.
    pub nullable: bool,
    /// The column's DEFAULT.
    pub default: Option<DefaultExpr>,
    /// Set for a `serial` or identity column.
    pub sequence: Option<NewSequence>,
    /// `GENERATED ALWAYS AS`
    pub generated: Option<String>,
}

impl NewColumn {
    /// A column that may be NULL.
    pub fn of(name: String, ty: PgType) -> Self {
        let ty = ty.into();
        Self { name, ty, nullable: true, default: None, sequence: None, generated: None }
    }
}

/// The sequence of a new column.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct NewSequence {
    /// An identity; `true`: `GENERATED ALWAYS`. Without it, `serial`.
    pub identity: Option<bool>,
    /// The sequence's options.
    pub options: SequenceOptions,
}

/// What a table can have from its parents, by its name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Inheritable {
    /// A column.
    Column(String),
    /// A `CHECK` constraint.
    Check(String),
}

/// One part of an `ALTER TABLE`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Alteration {
    /// `ADD COLUMN`
    AddColumn {
        /// `IF NOT EXISTS`
        if_not_exists: bool,
        /// The column.
        column: NewColumn,
        /// The stored value for existing rows, computed when the statement is planned.
        value: Option<Vec<u8>>,
        /// Whether the default must be evaluated for each row.
        computed: bool,
        /// How many of the next alterations are its constraints.
        constraints: usize,
    },
    /// `DROP COLUMN`
    DropColumn {
        /// The column's name.
        name: String,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`, with the views that need the column, found out when the statement is planned.
        cascade: Option<Vec<QualifiedName>>,
    },
    /// `RENAME COLUMN`
    RenameColumn(String, String),
    /// `RENAME TO`
    Rename(String),
    /// `RENAME CONSTRAINT`
    RenameConstraint(String, String),
    /// `ALTER COLUMN … SET DEFAULT`, `DROP DEFAULT`
    SetDefault(String, Option<DefaultExpr>),
    /// `ALTER COLUMN … SET NOT NULL`, `DROP NOT NULL`: whether it may be NULL.
    SetNullable(String, bool),
    /// `ALTER COLUMN … TYPE`, and what follows `USING`.
    SetType(String, NewType, Option<String>),
    /// `ALTER COLUMN … DROP EXPRESSION`; `true`: `IF EXISTS`.
    DropExpression(String, bool),
    /// `ADD CONSTRAINT … CHECK`; `true`: `NOT VALID`.
    AddCheck(NewCheck, bool),
    /// `ADD CONSTRAINT … FOREIGN KEY`; `true`: `NOT VALID`.
    AddForeignKey(NewForeignKey, bool),
    /// `VALIDATE CONSTRAINT`
    Validate(String),
    /// `INVALIDATE CONSTRAINT`: the constraint becomes `NOT VALID`.
    Invalidate(String),
    /// `ALTER TABLE ONLY`: its partitions and children stay as they are.
    Only,
    /// `ATTACH PARTITION`, applied to the partition: the parent table and the bound.
    Attach(QualifiedName, NewBound),
    /// `DETACH PARTITION`, applied to the partition: the parent table.
    Detach(QualifiedName),
    /// `ALTER INDEX … ATTACH PARTITION`: the index of the partition.
    AttachIndex(QualifiedName),
    /// `INHERIT`
    Inherit(QualifiedName),
    /// `NO INHERIT`
    NoInherit(QualifiedName),
    /// Says of a column or a check whether only the table's parents have declared it.
    SetInherited(Inheritable, bool),
    /// The descendants for which the statement has alterations. It fails if there are others.
    Descendants(Vec<ObjectId>),
    /// Validates the partition's rows against its bound, which has changed.
    LookAtBound,
    /// Checks the rows against a foreign key again, because its parent has lost a partition.
    Revalidate(String),
    /// Converts the columns to the current definitions of their composite types.
    Refit,
    /// `ADD CONSTRAINT … UNIQUE`
    AddUnique(NewKey),
    /// `ADD EXCLUDE`
    AddExclusion(Box<NewExclusion>),
    /// `ADD CONSTRAINT … PRIMARY KEY`
    AddPrimaryKey(NewKey),
    /// `ADD CONSTRAINT … USING INDEX`
    UseIndex(UseIndex),
    /// `DROP CONSTRAINT`
    DropConstraint {
        /// The constraint's name.
        name: String,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `ALTER CONSTRAINT`: if it is `DEFERRABLE`, whether `INITIALLY DEFERRED`.
    SetDeferral(String, Option<bool>),
    /// `ALTER COLUMN … SET GENERATED`, `RESTART` and so on.
    SetIdentity(String, NewSequence),
    /// An expression of an index has this type, since one of its columns has another.
    RetypeExpression(ColumnId, PgType),
    /// Replaces the text of checks and index expressions that a column's new type does not suit.
    Rewrite(String, String),
    /// An action that is a separate statement. It runs after the other alterations.
    Then(Box<DdlOp>),
    /// `ALTER COLUMN … ADD GENERATED … AS IDENTITY`
    AddIdentity(String, NewSequence),
    /// `ALTER COLUMN … DROP IDENTITY`; `true`: `IF EXISTS`.
    DropIdentity(String, bool),
    /// `SET SCHEMA`
    SetSchema(String),
    /// `SET (…)` and `RESET (…)` of a view.
    SetViewOptions(ViewOptions),
    /// `SET (…)` and `RESET (…)` of the shard key and group.
    SetSharding(ShardOptions),
    /// An action without effect here, such as `SET TABLESPACE`.
    Nothing,
}

/// A statement on tables.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[expect(clippy::large_enum_variant, reason = "a statement has one")]
pub enum TableOp {
    /// `CREATE TABLE`
    Create {
        /// Name of the table.
        name: QualifiedName,
        /// `IF NOT EXISTS`
        if_not_exists: bool,
        /// The columns.
        columns: Vec<NewColumn>,
        /// `PRIMARY KEY`
        primary_key: Option<NewKey>,
        /// `UNIQUE`
        uniques: Vec<NewKey>,
        /// `CHECK`
        checks: Vec<NewCheck>,
        /// `FOREIGN KEY`
        foreign_keys: Vec<NewForeignKey>,
        /// `WITH`
        options: TableOptions,
        /// `LIKE`
        likes: Vec<Like>,
        /// `EXCLUDE`. Later steps add them.
        exclusions: Vec<NewExclusion>,
        /// `PARTITION BY`
        partitioning: Option<Box<Partitioning>>,
        /// `PARTITION OF`: the parent table and the bound.
        partition_of: Option<Box<(QualifiedName, NewBound)>>,
        /// `INHERITS`
        parents: Vec<QualifiedName>,
    },
    /// `DROP TABLE`
    Drop {
        /// Names of the tables.
        names: Vec<QualifiedName>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `TRUNCATE`
    Truncate {
        /// Names of the tables.
        names: Vec<QualifiedName>,
        /// The tables that are named with `ONLY`.
        only: Vec<QualifiedName>,
        /// `RESTART IDENTITY`
        restart: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `ALTER TABLE … SET (…)`, `RESET (…)`
    SetOptions {
        /// Name of the table.
        table: QualifiedName,
        /// `IF EXISTS`
        if_exists: bool,
        /// What is set.
        options: TableOptions,
    },
    /// `ALTER TABLE`
    Alter {
        /// Name of the table.
        table: QualifiedName,
        /// `IF EXISTS`
        if_exists: bool,
        /// The alterations.
        alterations: Vec<Alteration>,
    },
    /// `ALTER VIEW`, `ALTER INDEX`, and another name for a sequence.
    AlterRelation {
        /// The command tag.
        tag: String,
        /// The relation's name.
        name: QualifiedName,
        /// `IF EXISTS`
        if_exists: bool,
        /// The alterations.
        alterations: Vec<Alteration>,
    },
}

impl TableOp {
    /// The command's tag.
    pub fn tag(&self) -> &str {
        match self {
            Self::Create { .. } => "CREATE TABLE",
            Self::Drop { .. } => "DROP TABLE",
            Self::Truncate { .. } => "TRUNCATE TABLE",
            Self::SetOptions { .. } | Self::Alter { .. } => "ALTER TABLE",
            Self::AlterRelation { tag, .. } => tag,
        }
    }
}
