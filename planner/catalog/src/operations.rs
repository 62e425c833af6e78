//! Statements that change the catalog, as data.

use serde::{Deserialize, Serialize};

use crate::bounds::{NewBound, Partitioning};
pub use crate::change::{CatalogChange, Work};

use crate::databases::DatabaseOp;
use crate::ddl::short_name;
use crate::defs::{CheckDef, ColumnId, DefaultExpr, ObjectId};
use crate::foreign_keys::NewForeignKey;
use crate::grants::AccessOp;
use crate::indexes::NewIndex;
use crate::like::Like;
use crate::named::is_temporary;
use crate::naming::constraint_name;
pub use crate::new_type::NewType;
use crate::options::{OnCommit, TableOptions};
use crate::role_ops::{CURRENT, RoleOp, SESSION};
use crate::routines::changes::RoutineOp;
use crate::schemas::SchemaOp;
use crate::sequences::SequenceOptions;
use crate::snapshot::CatalogSnapshot;
use crate::type_ddl::{DropMode, NewKind, TypeAlteration};
use crate::use_index::UseIndex;
use crate::view_options::ViewOptions;
use crate::views::{NewRelation, RelationKind};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::parts;

/// A condition of a `CREATE` or `ALTER`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewCheck {
    /// The constraint's name, if it was given one.
    pub name: Option<String>,
    /// The condition.
    pub sql: String,
    /// The columns it names.
    pub columns: Vec<String>,
}

impl NewCheck {
    /// The constraint under its name, or one made of `base`.
    ///
    /// # Errors
    /// `42710` if the name it was given is taken.
    pub(super) fn named(
        &self,
        of: &str,
        column: &str,
        taken: impl Fn(&str) -> bool,
    ) -> SqlResult<CheckDef> {
        let name = match &self.name {
            Some(name) if taken(name) => {
                let message = format!("constraint \"{name}\" already exists");
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
            Some(name) => short_name(name),
            None => constraint_name(of, column, "check", taken),
        };
        Ok(CheckDef { name, sql: self.sql.clone(), valid: true, comment: None })
    }
}

/// A column of a `CREATE TABLE`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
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
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewSequence {
    /// An identity; `true`: `GENERATED ALWAYS`. Without it, `serial`.
    pub identity: Option<bool>,
    /// The sequence's options.
    pub options: SequenceOptions,
}

/// A PRIMARY KEY or UNIQUE constraint of a `CREATE TABLE`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewKey {
    /// The constraint's name, if it was given one.
    pub name: Option<String>,
    /// The constraint's columns.
    pub columns: Vec<String>,
    /// `NULLS NOT DISTINCT`
    pub nulls_equal: bool,
    /// If it is `DEFERRABLE`: whether `INITIALLY DEFERRED`.
    pub deferred: Option<bool>,
    /// `INCLUDE`
    pub include: Vec<String>,
    /// A primary key is written with `DEFERRABLE`, which has no effect.
    #[serde(default)]
    pub ignores_deferral: bool,
}

/// One part of an `ALTER TABLE`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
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
        cascade: Option<Vec<String>>,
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
    /// `ALTER COLUMN … DROP EXPRESSION`
    DropExpression(String),
    /// `ADD CONSTRAINT … CHECK`; `true`: `NOT VALID`.
    AddCheck(NewCheck, bool),
    /// `ADD CONSTRAINT … FOREIGN KEY`; `true`: `NOT VALID`.
    AddForeignKey(NewForeignKey, bool),
    /// `VALIDATE CONSTRAINT`
    Validate(String),
    /// `ALTER TABLE ONLY`: its partitions stay as they are.
    Only,
    /// `ATTACH PARTITION`, applied to the partition: the parent table and the bound.
    Attach(String, NewBound),
    /// `DETACH PARTITION`, applied to the partition: the parent table.
    Detach(String),
    /// Validates the partition's rows against its bound, which has changed.
    LookAtBound,
    /// Checks the rows against a foreign key again, because its parent has lost a partition.
    Revalidate(String),
    /// Converts the columns to the current definitions of their composite types.
    Refit,
    /// `ADD CONSTRAINT … UNIQUE`
    AddUnique(NewKey),
    /// `ADD EXCLUDE`
    AddExclusion(Box<crate::indexes::NewExclusion>),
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
    SetSharding(crate::sharding::ShardOptions),
    /// An action without effect here, such as `SET STATISTICS` or `REPLICA IDENTITY`.
    Nothing,
}

/// A statement that changes the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DdlOp {
    /// `CREATE TABLE`
    CreateTable {
        /// Name of the table.
        name: String,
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
        #[serde(default)]
        likes: Vec<Like>,
        /// `EXCLUDE`. Later steps add them.
        #[serde(default)]
        exclusions: Vec<crate::indexes::NewExclusion>,
        /// `PARTITION BY`
        #[serde(default)]
        partitioning: Option<Box<Partitioning>>,
        /// `PARTITION OF`: the parent table and the bound.
        #[serde(default)]
        partition_of: Option<Box<(String, NewBound)>>,
    },
    /// `DROP TABLE`
    DropTable {
        /// Names of the tables.
        names: Vec<String>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `CREATE INDEX`
    CreateIndex(NewIndex),
    /// `REINDEX` of one index that has entries.
    Rebuild {
        /// The index.
        index: String,
        /// Others write to the table meanwhile (rule D1).
        online: bool,
        /// Nothing happens unless the index is stale.
        if_stale: bool,
    },
    /// Gives the definitions of earlier releases in a database their stored form.
    Convert,
    /// `CREATE VIEW`, `CREATE TABLE AS` and so on
    CreateOf(NewRelation),
    /// `DROP VIEW`, `DROP MATERIALIZED VIEW`
    DropView {
        /// Names of the views.
        names: Vec<String>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
        /// `MATERIALIZED`
        materialized: bool,
    },
    /// `REFRESH MATERIALIZED VIEW`
    Refresh {
        /// The view's name.
        name: String,
        /// `CONCURRENTLY`
        concurrently: bool,
        /// Unless `WITH NO DATA`.
        with_data: bool,
    },
    /// Advances a new index towards write-only (rules D1 and I2).
    Advance(Work),
    /// The first step of `DROP INDEX`: readers stop using these indexes.
    Withdraw(Vec<String>),
    /// Completes a change whose scan of the rows has succeeded.
    Finish(Work),
    /// Reverts a pending change. A change that is already complete stays.
    TakeBack(Work),
    /// Reserves the table for a transaction block that alters it: other writers are blocked until
    /// the block ends.
    Hold(ObjectId),
    /// Freezes a reference table, or thaws it.
    SetFrozen(ObjectId, bool),
    /// Begins the bulk load of a new index, or begins it again (rule I2).
    Load(Work),
    /// `DROP INDEX`
    DropIndex {
        /// Names of the indexes.
        names: Vec<String>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        #[serde(default)]
        cascade: bool,
    },
    /// `TRUNCATE`
    Truncate {
        /// Names of the tables.
        names: Vec<String>,
        /// The tables that are named with `ONLY`.
        #[serde(default)]
        only: Vec<String>,
        /// `RESTART IDENTITY`
        restart: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `ALTER TABLE … SET (…)`, `RESET (…)`
    SetOptions {
        /// Name of the table.
        table: String,
        /// `IF EXISTS`
        if_exists: bool,
        /// What is set.
        options: TableOptions,
    },
    /// `ALTER TABLE`
    AlterTable {
        /// Name of the table.
        table: String,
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
        name: String,
        /// `IF EXISTS`
        if_exists: bool,
        /// The alterations.
        alterations: Vec<Alteration>,
    },
    /// `CREATE TYPE`, `CREATE DOMAIN`
    CreateType {
        /// The type's name.
        name: String,
        /// The kind of type, with its definition.
        kind: NewKind,
    },
    /// `ALTER TYPE`
    AlterType {
        /// The type's name.
        name: String,
        /// The alteration.
        alteration: TypeAlteration,
        /// `ALTER DOMAIN`
        domain: bool,
    },
    /// `DROP TYPE`, `DROP DOMAIN`
    DropType {
        /// Names of the types.
        names: Vec<String>,
        /// The options of the drop.
        mode: DropMode,
    },
    /// `CREATE SEQUENCE`
    CreateSequence {
        /// The sequence's name.
        name: String,
        /// `IF NOT EXISTS`
        if_not_exists: bool,
        /// The sequence's options.
        options: SequenceOptions,
    },
    /// `ALTER SEQUENCE`
    AlterSequence {
        /// The sequence's name.
        name: String,
        /// `IF EXISTS`
        if_exists: bool,
        /// The sequence's new options.
        options: SequenceOptions,
    },
    /// `DROP SEQUENCE`
    DropSequence {
        /// Names of the sequences.
        names: Vec<String>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `CREATE SCHEMA` and related statements
    Schema(SchemaOp),
    /// `CREATE FUNCTION` and related statements
    Routine(RoutineOp),
    /// A statement on triggers.
    Trigger(crate::triggers::TriggerOp),
    /// A statement on row-level security.
    Policy(crate::policies::PolicyOp),
    /// `CREATE DATABASE`, `DROP DATABASE`
    Database(DatabaseOp),
    /// `CREATE ROLE` and related statements
    Role(RoleOp),
    /// `GRANT`, `REVOKE` and `OWNER TO`
    Access(AccessOp),
    /// `COMMENT ON`
    Comment {
        /// What is commented.
        on: Commented,
        /// The comment; without it, none.
        text: Option<String>,
    },
}

/// What a `COMMENT` is on.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Commented {
    /// A table.
    Table(String),
    /// A column of a table.
    Column(String, String),
    /// An index.
    Index(String),
    /// A constraint of a table.
    Constraint(String, String),
    /// A kind of object whose comments are not kept, and the object if its owner must be checked.
    Other(String, Option<String>),
}

impl DdlOp {
    /// The temporary object that the statement creates, and its `ON COMMIT` action.
    pub fn temporary(&self) -> Option<(&str, Option<OnCommit>)> {
        let (name, on_commit) = match self {
            Self::CreateTable { name, options, .. } => (name, options.on_commit),
            Self::CreateOf(new) => (&new.name, new.on_commit),
            Self::CreateSequence { name, .. } | Self::CreateType { name, .. } => (name, None),
            Self::Routine(RoutineOp::Create(new)) => (&new.name, None),
            _ => return None,
        };
        is_temporary(parts(name).0).then_some((name, on_commit))
    }

    /// The command tag: `CREATE TABLE`, ….
    pub fn tag(&self) -> &str {
        match self {
            DdlOp::CreateTable { .. } => "CREATE TABLE",
            DdlOp::DropTable { .. } => "DROP TABLE",
            DdlOp::CreateOf(new) => match new.kind {
                RelationKind::Table => "CREATE TABLE AS",
                RelationKind::View => "CREATE VIEW",
                RelationKind::Materialized => "CREATE MATERIALIZED VIEW",
            },
            DdlOp::DropView { materialized: true, .. } => "DROP MATERIALIZED VIEW",
            DdlOp::DropView { .. } => "DROP VIEW",

            DdlOp::Refresh { .. } => "REFRESH MATERIALIZED VIEW",
            DdlOp::CreateIndex(_) | DdlOp::Load(_) | DdlOp::Advance(_) | DdlOp::Finish(_) => {
                "CREATE INDEX"
            }
            DdlOp::DropIndex { .. } | DdlOp::Withdraw(_) | DdlOp::TakeBack(_) => "DROP INDEX",
            DdlOp::Rebuild { .. } | DdlOp::Convert => "REINDEX",
            DdlOp::Truncate { .. } => "TRUNCATE TABLE",
            DdlOp::SetOptions { .. } | DdlOp::AlterTable { .. } => "ALTER TABLE",
            DdlOp::Hold(_) | DdlOp::SetFrozen(..) => "ALTER TABLE",
            DdlOp::AlterRelation { tag, .. } => tag,
            DdlOp::AlterType { domain: true, .. } => "ALTER DOMAIN",
            DdlOp::CreateType { kind: NewKind::Domain { .. }, .. } => "CREATE DOMAIN",
            DdlOp::CreateType { kind: NewKind::Collation(..), .. } => "CREATE COLLATION",
            DdlOp::CreateType { .. } => "CREATE TYPE",
            DdlOp::AlterType { .. } => "ALTER TYPE",
            DdlOp::DropType { mode: DropMode { domain: true, .. }, .. } => "DROP DOMAIN",
            DdlOp::DropType { names, .. }
                if names.iter().all(|it| it.ends_with(crate::collations::MARK)) =>
            {
                "DROP COLLATION"
            }
            DdlOp::DropType { .. } => "DROP TYPE",
            DdlOp::CreateSequence { .. } => "CREATE SEQUENCE",
            DdlOp::AlterSequence { .. } => "ALTER SEQUENCE",
            DdlOp::DropSequence { .. } => "DROP SEQUENCE",
            DdlOp::Schema(op) => op.tag(),
            DdlOp::Routine(op) => op.tag(),
            DdlOp::Trigger(op) => op.tag(),
            DdlOp::Policy(op) => op.tag(),
            DdlOp::Database(op) => op.tag(),
            DdlOp::Role(op) => op.tag(),
            DdlOp::Access(op) => op.tag(),
            DdlOp::Comment { .. } => "COMMENT",
        }
    }

    /// Whether the statement applies to the whole catalog rather than to one database.
    pub fn is_of_all(&self) -> bool {
        matches!(
            self,
            Self::Advance(_)
                | Self::Finish(_)
                | Self::TakeBack(_)
                | Self::Hold(_)
                | Self::SetFrozen(..)
                | Self::Load(_)
                | Self::Database(_)
        )
    }

    /// Whether transactions that use an older catalog would misbehave, and so must be fenced off.
    /// Storage parameters are read when they are needed.
    pub fn changes_meaning(&self) -> bool {
        !matches!(self, DdlOp::SetOptions { .. } | DdlOp::Comment { .. })
    }
}

impl DdlOp {
    /// Replaces `CURRENT_USER` and `SESSION_USER` wherever the statement names a role.
    pub fn name_current(&mut self, current: &str, session: &str) {
        let named = match self {
            Self::Role(op) => op.roles(),
            Self::Access(op) => op.roles(),
            Self::Policy(op) => op.clauses_mut().into_iter().flat_map(|it| &mut it.roles).collect(),
            Self::Schema(SchemaOp::Create { name, owner, .. }) => {
                std::iter::once(name).chain(owner).collect()
            }
            Self::Database(DatabaseOp::Create { owner, .. }) => owner.iter_mut().collect(),
            _ => Vec::new(),
        };
        for name in named {
            match name.as_str() {
                CURRENT => current.clone_into(name),
                SESSION => session.clone_into(name),
                _ => {}
            }
        }
    }

    /// The owner that the statement names for the schema or database it creates.
    pub fn owner(&mut self) -> Option<&mut Option<String>> {
        match self {
            Self::Schema(SchemaOp::Create { owner, .. })
            | Self::Database(DatabaseOp::Create { owner, .. }) => Some(owner),
            _ => None,
        }
    }

    /// The owner of what the statement creates when role `by` executes it.
    ///
    /// # Errors
    /// `42704` if it names a role that does not exist.
    pub fn maker(&self, catalog: &CatalogSnapshot, by: ObjectId) -> SqlResult<ObjectId> {
        match self {
            Self::Schema(SchemaOp::Create { owner: Some(owner), .. })
            | Self::Database(DatabaseOp::Create { owner: Some(owner), .. }) => {
                Ok(catalog.access().expect_role(owner)?.id)
            }
            _ => Ok(by),
        }
    }

    /// The relation that the statement creates or refreshes and then fills from its query.
    pub fn fills(&self) -> Option<&str> {
        match self {
            Self::CreateOf(new) if new.kind != RelationKind::View && new.with_data => {
                Some(&new.name)
            }
            Self::Refresh { name, with_data: true, .. } => Some(name),
            _ => None,
        }
    }

    /// The sequence options of the identity columns, in textual order.
    pub fn identity_options(&mut self) -> Vec<&mut SequenceOptions> {
        match self {
            Self::CreateTable { columns, .. } => columns.iter_mut().filter_map(of_column).collect(),
            Self::AlterTable { alterations, .. } => {
                let own = alterations.iter_mut().filter_map(|alteration| match alteration {
                    Alteration::AddColumn { column, .. } => of_column(column),
                    Alteration::AddIdentity(_, sequence) => Some(&mut sequence.options),
                    _ => None,
                });
                own.collect()
            }
            _ => Vec::new(),
        }
    }
}

fn of_column(column: &mut NewColumn) -> Option<&mut SequenceOptions> {
    let sequence = column.sequence.as_mut().filter(|own| own.identity.is_some());
    sequence.map(|sequence| &mut sequence.options)
}
