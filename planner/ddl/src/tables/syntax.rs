//! `CREATE TABLE` and `TRUNCATE` from their syntax trees.

use std::ops::ControlFlow;

use quorate_catalog::DefaultExpr;
use quorate_catalog::names::syntax::{folded, written_name, written_temporary};
use quorate_catalog::types::written::written_data_type;
use quorate_syntax::ddl_spelling::NULLS_EQUAL;
use quorate_syntax::lacking::refuse_present;
use quorate_syntax::print::ToSql;
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::ast::{self, ColumnOption, DataType, GeneratedAs, TableConstraint};

use super::like::{Including, Like};
use super::options::{OnCommit, TableOptions, table_options};
use super::{NewColumn, NewSequence, TableOp};
use crate::constraints::foreign_keys::NewForeignKey;
use crate::constraints::syntax::{foreign_key, new_check, primary_key, unique_key};
use crate::constraints::{NewCheck, NewKey};
use crate::messages::second_primary_key;
use crate::partitions::syntax::{bound_of, partitioning};
use crate::statement::DdlOp;

pub(crate) fn truncate(truncate: &ast::Truncate) -> SqlResult<DdlOp> {
    // A missing table is an error even with `IF EXISTS`, which PostgreSQL lacks.
    #[rustfmt::skip]
    let ast::Truncate {
        table_names, identity, cascade, partitions: None, on_cluster: None, table: _, if_exists: _,
    } = truncate else {
        return Err(SqlError::syntax("TRUNCATE takes only tables"));
    };
    let mut tables = Vec::new();
    let mut only = Vec::new();
    for ast::TruncateTableTarget { name, only: is_only, has_asterisk: _ } in table_names {
        let name = written_name(name)?;
        only.extend(is_only.then(|| name.clone()));
        tables.push(name);
    }
    let restart = *identity == Some(ast::TruncateIdentityOption::Restart);
    Ok(DdlOp::Table(TableOp::Truncate {
        names: tables,
        only,
        restart,
        cascade: *cascade == Some(ast::CascadeOption::Cascade),
    }))
}

/// Refuses the clauses that [`create_table`] does not read, unless they change no result.
fn check_form(create: &ast::CreateTable) -> SqlResult<()> {
    #[rustfmt::skip]
    let ast::CreateTable {
        // Read by the caller.
        name: _, temporary: _, if_not_exists: _, on_commit: _, columns: _, constraints: _,
        partition_by: _, partition_of: _, for_values: _, table_options: _, inherits: _,
        // How other databases store a table.
        global: _, transient: _, without_rowid: _, strict: _, order_by: _, cluster_by: _,
        clustered_by: _, diststyle: _, distkey: _, sortkey: _, backup: _, hive_formats: _,
        // Refused.
        query, like, clone, external, or_replace, dynamic: false, volatile: false,
        iceberg: false, snapshot: false, hive_distribution: ast::HiveDistributionStyle::NONE,
        file_format: None, location: None, version: None, comment: None, on_cluster: None,
        primary_key: None, copy_grants: false, enable_schema_evolution: None, change_tracking: None,
        data_retention_time_in_days: None, max_data_extension_time_in_days: None,
        default_ddl_collation: None, with_aggregation_policy: None, with_row_access_policy: None,
        with_storage_lifecycle_policy: None, with_tags: None, external_volume: None,
        base_location: None, catalog: None, catalog_sync: None, storage_serialization_policy: None,
        target_lag: None, warehouse: None, refresh_mode: None, initialize: None,
        require_user: false,
    } = create else {
        return Err(SqlError::unsupported("this form of CREATE TABLE"));
    };
    refuse_present(&[
        (query.is_some(), "CREATE TABLE AS"),
        (like.is_some(), "this form of LIKE"),
        (clone.is_some(), "CLONE"),
        (*external, "CREATE EXTERNAL TABLE"),
        (*or_replace, "CREATE OR REPLACE TABLE"),
    ])
}

pub(crate) fn create_table(create: &ast::CreateTable) -> SqlResult<DdlOp> {
    check_form(create)?;
    let name = match create.temporary {
        true => written_temporary(&written_name(&create.name)?)?,
        false => written_name(&create.name)?,
    };
    let on_commit = match create.on_commit {
        None | Some(ast::OnCommit::PreserveRows) => None,
        Some(ast::OnCommit::DeleteRows) => Some(OnCommit::DeleteRows),
        Some(ast::OnCommit::Drop) => Some(OnCommit::Drop),
    };
    if create.on_commit.is_some() && !create.temporary {
        let message = "ON COMMIT can only be used on temporary tables";
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    let mut columns = Vec::new();
    let mut keys = Keys::of(&name);
    for column in &create.columns {
        columns.push(new_column(column, &mut keys)?);
    }
    for constraint in &create.constraints {
        match constraint {
            TableConstraint::PrimaryKey(key) => {
                keys.primary(primary_key(key)?)?;
            }
            TableConstraint::Unique(key) => {
                keys.uniques.push(unique_key(key)?);
            }
            TableConstraint::ForeignKey(key) => keys.foreign.push(foreign_key(key, None)?),
            TableConstraint::Check(check) => {
                keys.checks.push(new_check(None, check)?);
            }
            other => return Err(SqlError::unsupported(format_args!("the constraint {other}"))),
        }
    }
    let partitioning = create.partition_by.as_deref().map(partitioning).transpose()?.map(Box::new);
    let mut likes = Vec::new();
    let partition_of = match (&create.partition_of, &create.for_values) {
        (Some(parent), Some(bound)) => {
            let source = written_name(parent)?;
            // Rows get identities from the table.
            let including = Including { identity: false, comments: false, ..Including::ALL };
            likes.push(Like { source: source.clone(), at: 0, including });
            Some(Box::new((source, bound_of(bound)?.into())))
        }
        _ => None,
    };
    Ok(DdlOp::Table(TableOp::Create {
        exclusions: Vec::new(),
        name,
        if_not_exists: create.if_not_exists,
        columns,
        primary_key: keys.primary,
        uniques: keys.uniques,
        checks: keys.checks,
        foreign_keys: keys.foreign,
        likes,
        partitioning,
        partition_of,
        parents: create.inherits.iter().flatten().map(written_name).collect::<SqlResult<_>>()?,
        options: TableOptions { on_commit, ..table_options(&create.table_options)? },
    }))
}

/// The constraints that stand among the columns of a table.
pub(super) struct Keys {
    table: QualifiedName,
    pub(super) primary: Option<NewKey>,
    pub(super) uniques: Vec<NewKey>,
    pub(super) checks: Vec<NewCheck>,
    pub(super) foreign: Vec<NewForeignKey>,
}

impl Keys {
    pub(crate) fn of(table: &QualifiedName) -> Self {
        Self {
            table: table.to_owned(),
            primary: None,
            uniques: vec![],
            checks: vec![],
            foreign: vec![],
        }
    }

    fn primary(&mut self, key: NewKey) -> SqlResult<()> {
        if self.primary.is_some() {
            return Err(second_primary_key(&self.table));
        }
        self.primary = Some(key);
        Ok(())
    }
}

/// A default expression.
pub(super) fn default_of(expr: &ast::Expr) -> DefaultExpr {
    let mut expr = expr.clone();

    let _: ControlFlow<()> = walk::expressions_mut(&mut expr, |part| {
        if let ast::Expr::Function(call) = part
            && let [ast::ObjectNamePart::Identifier(name)] = call.name.0.as_mut_slice()
            && CLOCKS_AND_NAMES.iter().any(|word| name.value.eq_ignore_ascii_case(word))
        {
            name.value.make_ascii_uppercase();
        }
        ControlFlow::Continue(())
    });
    DefaultExpr { sql: expr.to_sql() }
}

/// Words of SQL that are values, which PostgreSQL shows in capitals.
const CLOCKS_AND_NAMES: [&str; 10] = [
    "CURRENT_CATALOG",
    "CURRENT_DATE",
    "CURRENT_ROLE",
    "CURRENT_SCHEMA",
    "CURRENT_TIME",
    "CURRENT_TIMESTAMP",
    "CURRENT_USER",
    "LOCALTIME",
    "LOCALTIMESTAMP",
    "SESSION_USER",
];

/// The type of a column that is called `serial` and the like.
fn serial(ty: &DataType) -> Option<PgType> {
    let DataType::Custom(name, modifiers) = ty else { return None };
    let name = name.0.last().and_then(|part| part.as_ident()).map(folded);
    match name.filter(|_| modifiers.is_empty())?.as_str() {
        "smallserial" | "serial2" => Some(PgType::Int2),
        "serial" | "serial4" => Some(PgType::Int4),
        "bigserial" | "serial8" => Some(PgType::Int8),
        _ => None,
    }
}

pub(super) fn new_column(column: &ast::ColumnDef, keys: &mut Keys) -> SqlResult<NewColumn> {
    let ast::ColumnDef { name, data_type, options } = column;
    let name = folded(name);
    let serial = serial(data_type);
    let mut new = NewColumn {
        ty: match serial {
            Some(ty) => ty.into(),
            None => written_data_type(data_type)?,
        },
        nullable: true,
        default: None,
        name: name.clone(),
        sequence: serial.map(|_| NewSequence::default()),
        generated: None,
    };
    for ast::ColumnOptionDef { name: label, option } in options {
        let constraint = label.as_ref().map(folded);
        match option {
            ColumnOption::Null => {}
            ColumnOption::NotNull => new.nullable = false,
            ColumnOption::Collation(name) => new.ty.collate(Some(written_name(name)?)),
            // A `COLLATE` after the default belongs to the column.
            ColumnOption::Default(ast::Expr::Collate { expr, collation }) => {
                new.default = Some(default_of(expr));
                new.ty.collate(Some(written_name(collation)?));
            }
            ColumnOption::Default(expr) => new.default = Some(default_of(expr)),
            ColumnOption::PrimaryKey(key) => {
                let columns = vec![name.clone()];
                keys.primary(NewKey { name: constraint, columns, ..primary_key(key)? })?;
            }
            ColumnOption::Comment(mark) if mark == NULLS_EQUAL => {
                keys.uniques.last_mut().into_iter().for_each(|key| key.nulls_equal = true);
            }
            ColumnOption::Unique(key) => {
                let columns = vec![name.clone()];
                keys.uniques.push(NewKey { name: constraint, columns, ..unique_key(key)? });
            }
            // The options of an identity's sequence are read before the parser runs.
            #[rustfmt::skip]
            ColumnOption::Generated {
                generated_as, generation_expr, generation_expr_mode, sequence_options: _,
                generated_keyword: _,
            } => {
                let is_virtual =
                    *generation_expr_mode == Some(ast::GeneratedExpressionMode::Virtual);
                refuse_present(&[(is_virtual, "a virtual generated column")])?;
                let identity = Some(*generated_as == GeneratedAs::Always);
                match generation_expr {
                    Some(expr) => new.generated = Some(expr.to_sql()),
                    None => new.sequence = Some(NewSequence { identity, ..NewSequence::default() }),
                }
            }
            ColumnOption::ForeignKey(key) => {
                let mut key = foreign_key(key, Some(&name))?;
                key.name = constraint.or(key.name);
                keys.foreign.push(key);
            }
            ColumnOption::Check(check) => keys.checks.push(new_check(label.as_ref(), check)?),
            other => return Err(SqlError::unsupported(format_args!("the column option {other}"))),
        }
    }
    Ok(new)
}
