//! Constraints from their syntax trees.

use quorate_catalog::expressions::columns_in;
use quorate_catalog::names::reader::Reader;
use quorate_catalog::names::syntax::{folded, written_name};
use quorate_catalog::tables::Action;
use quorate_syntax::ddl_spelling::{INCLUDED, NO_INHERIT, SET_ON_DELETE};
use quorate_syntax::lacking::refuse_present;
use quorate_syntax::print::ToSql;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, Ident, IndexColumn};
use sqlparser::tokenizer::TokenWithSpan;

use super::foreign_keys::NewForeignKey;
use super::use_index::UseIndex;
use super::{NewCheck, NewKey};
use crate::statement::DdlOp;

/// What reads a statement that sqlparser knows.
pub type Parse<'a> = &'a dyn Fn(&[TokenWithSpan]) -> SqlResult<Option<DdlOp>>;

pub(crate) fn read_deferral(r: &mut Reader<'_>) -> SqlResult<Option<bool>> {
    let never = r.take_all(&["not", "deferrable"]);
    let may = !never && r.take("deferrable");
    let deferred =
        !r.take_all(&["initially", "immediate"]) && r.take_all(&["initially", "deferred"]);
    if never && deferred {
        return Err(SqlError::syntax("constraint declared INITIALLY DEFERRED must be DEFERRABLE"));
    }
    Ok((may || r.take("deferrable") || deferred).then_some(deferred))
}

fn check_enforced(enforced: Option<bool>) -> SqlResult<()> {
    refuse_present(&[(enforced == Some(false), "NOT ENFORCED")])
}

/// For a deferrable constraint, whether it is initially deferred.
fn deferral(timing: Option<&ast::ConstraintCharacteristics>) -> SqlResult<Option<bool>> {
    let Some(ast::ConstraintCharacteristics { deferrable, initially, enforced }) = timing else {
        return Ok(None);
    };
    check_enforced(*enforced)?;
    let deferred = *initially == Some(ast::DeferrableInitial::Deferred);
    Ok((deferred || *deferrable == Some(true)).then_some(deferred))
}

/// A `CHECK` constraint; `label` is the name that it has as an option of a column.
pub(crate) fn new_check(
    label: Option<&Ident>,
    check: &ast::CheckConstraint,
) -> SqlResult<NewCheck> {
    let ast::CheckConstraint { name, expr, enforced } = check;
    check_enforced(*enforced)?;
    let name = label.or(name.as_ref()).map(folded);
    let (expr, no_inherit) = match &**expr {
        ast::Expr::BinaryOp { left, right, op: _ }
            if let (ast::Expr::Identifier(mark), ast::Expr::Nested(inner)) =
                (&**left, &**right)
                && mark.value == NO_INHERIT =>
        {
            (inner, true)
        }
        _ => (expr, false),
    };
    Ok(NewCheck { name, sql: expr.to_sql(), columns: columns_in(expr), no_inherit })
}

/// A foreign key; `column` is set if it is declared on a column.
pub(crate) fn foreign_key(
    key: &ast::ForeignKeyConstraint,
    column: Option<&str>,
) -> SqlResult<NewForeignKey> {
    #[rustfmt::skip]
    let ast::ForeignKeyConstraint {
        name, columns, foreign_table, referred_columns, on_delete, on_update, match_kind,
        characteristics, index_name: _,
    } = key;
    let action = |action: &Option<ast::ReferentialAction>| match action {
        None | Some(ast::ReferentialAction::NoAction) => Action::NoAction,
        Some(ast::ReferentialAction::Restrict) => Action::Restrict,
        Some(ast::ReferentialAction::Cascade) => Action::Cascade,
        Some(ast::ReferentialAction::SetNull) => Action::SetNull,
        Some(ast::ReferentialAction::SetDefault) => Action::SetDefault,
    };
    if *match_kind == Some(ast::ConstraintReferenceMatchKind::Partial) {
        return Err(SqlError::unsupported("MATCH PARTIAL"));
    }
    let listed = columns.iter().map(folded);
    let deferred = deferral(characteristics.as_ref())?;
    let parent_columns =
        referred_columns.iter().filter(|name| !name.value.starts_with(SET_ON_DELETE));
    let set_on_delete =
        referred_columns.iter().filter_map(|name| name.value.strip_prefix(SET_ON_DELETE));
    Ok(NewForeignKey {
        name: name.as_ref().map(folded),
        columns: column.map_or_else(|| listed.collect(), |column| vec![column.to_owned()]),
        parent: written_name(foreign_table)?,
        parent_columns: parent_columns.map(folded).collect(),
        set_on_delete: set_on_delete.map(str::to_owned).collect(),
        on_delete: action(on_delete),
        on_update: action(on_update),
        full: *match_kind == Some(ast::ConstraintReferenceMatchKind::Full),
        deferrable: deferred.is_some(),
        deferred: deferred == Some(true),
    })
}

/// A `UNIQUE` constraint. The options of its index change no result.
pub(crate) fn unique_key(key: &ast::UniqueConstraint) -> SqlResult<NewKey> {
    #[rustfmt::skip]
    let ast::UniqueConstraint {
        name, columns, characteristics, nulls_distinct, index_name, index_type_display: _,
        index_type: _, index_options: _,
    } = key;
    let nulls_equal = *nulls_distinct == ast::NullsDistinctOption::NotDistinct;
    let deferred = deferral(characteristics.as_ref())?;
    Ok(NewKey {
        nulls_equal,
        deferred,
        ..plain_key(name.as_ref().or(index_name.as_ref()), columns)?
    })
}

/// A primary key. Rows are stored under it, so it is checked at once even if it is `DEFERRABLE`.
pub(crate) fn primary_key(key: &ast::PrimaryKeyConstraint) -> SqlResult<NewKey> {
    #[rustfmt::skip]
    let ast::PrimaryKeyConstraint {
        name, columns, characteristics, index_name, index_type: _, index_options: _,
    } = key;
    let ignores_deferral = deferral(characteristics.as_ref())?.is_some();
    Ok(NewKey { ignores_deferral, ..plain_key(name.as_ref().or(index_name.as_ref()), columns)? })
}

/// A constraint that takes over an index, which goes on checking each row at once.
pub(crate) fn use_index(key: &ast::ConstraintUsingIndex, primary: bool) -> SqlResult<UseIndex> {
    let ast::ConstraintUsingIndex { name, index_name, characteristics } = key;
    let ignores_deferral = deferral(characteristics.as_ref())?.is_some();
    let name = name.as_ref().map(folded);
    let index = folded(index_name);
    Ok(UseIndex { name, index, primary, ignores_deferral })
}

/// A key over these columns, without options. Their directions change no result.
fn plain_key(name: Option<&Ident>, parts: &[IndexColumn]) -> SqlResult<NewKey> {
    let mut columns = Vec::new();
    let mut include = Vec::new();
    for part @ IndexColumn { column, operator_class } in parts {
        match (&column.expr, operator_class) {
            (ast::Expr::Identifier(name), None) => columns.push(folded(name)),
            (ast::Expr::Identifier(name), Some(mark)) if mark.to_string() == INCLUDED => {
                include.push(folded(name));
            }
            _ => return Err(SqlError::syntax(format!("syntax error at or near \"{part}\""))),
        }
    }
    let name = name.map(folded);
    let nulls_equal = false;
    let ignores_deferral = false;
    Ok(NewKey { name, columns, include, nulls_equal, deferred: None, ignores_deferral })
}
