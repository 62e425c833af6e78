//! `ALTER` of tables, views, indexes and sequences, action by action. Those that sqlparser lacks
//! are read from their tokens.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::names::syntax::{folded, written_name};
use quorate_catalog::types::written::written_data_type;
use quorate_syntax::print::ToSql;
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use sqlparser::ast::{
    self, AlterColumnOperation, AlterTableOperation, RenameTableNameKind, TableConstraint,
};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::options::TableOptions;
use super::recording::Recording;
use super::syntax::{Keys, default_of, new_column};
use super::{Alteration, NewSequence, options};
use crate::constraints::exclusion_syntax;
use crate::constraints::syntax::{
    Parse, foreign_key, new_check, primary_key, read_deferral, unique_key, use_index,
};
use crate::partitions::syntax::of_partition;
use crate::policies::PolicyOp;
use crate::statement::DdlOp;
use crate::tables::TableOp;
use crate::triggers::TriggerOp;
use crate::views::options::ViewOptions;
use crate::{collations, grants, policies, sequences, triggers};

/// The last part of a name: a new one has no schema.
fn last_name(name: &ast::ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

pub(crate) fn alter_table(alter: &ast::AlterTable) -> SqlResult<DdlOp> {
    #[rustfmt::skip]
    let ast::AlterTable {
        name, if_exists, only, operations, location: None, on_cluster: None, table_type: None,
        end_token: _,
    } = alter else {
        return Err(SqlError::unsupported("this form of ALTER TABLE"));
    };
    let table = written_name(name)?;
    let mut alterations: Vec<_> = only.then_some(Alteration::Only).into_iter().collect();
    for operation in operations {
        alteration(&table, operation, &mut alterations)?;
    }
    Ok(DdlOp::Table(TableOp::Alter { table, if_exists: *if_exists, alterations }))
}

fn alteration(
    table: &QualifiedName,
    operation: &AlterTableOperation,
    out: &mut Vec<Alteration>,
) -> SqlResult<()> {
    use AlterTableOperation as Op;
    let cascades = |how: &Option<_>| *how == Some(ast::DropBehavior::Cascade);
    out.push(match operation {
        Op::AddColumn { if_not_exists, column_def, column_position: None, column_keyword: _ } => {
            let mut keys = Keys::of(table);
            let column = new_column(column_def, &mut keys)?;
            let if_not_exists = *if_not_exists;
            let value = None;
            let computed = false;
            let unique = keys.uniques.len() + usize::from(keys.primary.is_some());
            let constraints = unique + keys.checks.len() + keys.foreign.len();
            out.push(Alteration::AddColumn { if_not_exists, column, value, computed, constraints });
            out.extend(keys.primary.map(Alteration::AddPrimaryKey));
            out.extend(keys.uniques.into_iter().map(Alteration::AddUnique));
            out.extend(keys.checks.into_iter().map(|check| Alteration::AddCheck(check, false)));
            let foreign = keys.foreign.into_iter();
            out.extend(foreign.map(|key| Alteration::AddForeignKey(key, false)));
            return Ok(());
        }
        Op::DropColumn { column_names, if_exists, drop_behavior, has_column_keyword: _ } => {
            let if_exists = *if_exists;
            let cascade = || cascades(drop_behavior).then(Vec::new);
            let drop =
                |name| Alteration::DropColumn { name: folded(name), if_exists, cascade: cascade() };
            out.extend(column_names.iter().map(drop));
            return Ok(());
        }
        Op::RenameColumn { old_column_name, new_column_name } => {
            Alteration::RenameColumn(folded(old_column_name), folded(new_column_name))
        }
        Op::RenameTable {
            table_name: RenameTableNameKind::To(name) | RenameTableNameKind::As(name),
        } => Alteration::Rename(last_name(name)),
        Op::RenameConstraint { old_name, new_name } => {
            Alteration::RenameConstraint(folded(old_name), folded(new_name))
        }
        Op::AddConstraint { constraint, not_valid } => match constraint {
            TableConstraint::Check(check) => {
                Alteration::AddCheck(new_check(None, check)?, *not_valid)
            }
            TableConstraint::Unique(key) => Alteration::AddUnique(unique_key(key)?),
            TableConstraint::PrimaryKey(key) => Alteration::AddPrimaryKey(primary_key(key)?),
            TableConstraint::PrimaryKeyUsingIndex(key) => {
                Alteration::UseIndex(use_index(key, true)?)
            }
            TableConstraint::UniqueUsingIndex(key) => Alteration::UseIndex(use_index(key, false)?),
            TableConstraint::ForeignKey(key) => {
                Alteration::AddForeignKey(foreign_key(key, None)?, *not_valid)
            }
            other => return Err(SqlError::unsupported(format_args!("the constraint {other}"))),
        },
        Op::ValidateConstraint { name } => Alteration::Validate(folded(name)),
        Op::DropConstraint { name, if_exists, drop_behavior } => {
            let cascade = cascades(drop_behavior);
            Alteration::DropConstraint { name: folded(name), if_exists: *if_exists, cascade }
        }
        Op::AlterColumn { column_name, op } => alter_column(folded(column_name), op)?,
        other => return Err(SqlError::unsupported(format_args!("ALTER TABLE … {other}"))),
    });
    Ok(())
}

fn alter_column(column: String, op: &AlterColumnOperation) -> SqlResult<Alteration> {
    Ok(match op {
        AlterColumnOperation::SetNotNull => Alteration::SetNullable(column, false),
        AlterColumnOperation::DropNotNull => Alteration::SetNullable(column, true),
        AlterColumnOperation::SetDefault { value } => {
            Alteration::SetDefault(column, Some(default_of(value)))
        }
        AlterColumnOperation::DropDefault => Alteration::SetDefault(column, None),
        AlterColumnOperation::SetDataType { data_type, using, had_set: _ } => {
            let ty = written_data_type(data_type)?;
            Alteration::SetType(column, ty, using.as_ref().map(ToSql::to_sql))
        }
        // The options of the sequence are read before the parser runs.
        AlterColumnOperation::AddGenerated { generated_as, sequence_options: _ } => {
            let identity = Some(*generated_as == Some(ast::GeneratedAs::Always));
            let sequence = NewSequence { identity, ..NewSequence::default() };
            Alteration::AddIdentity(column, sequence)
        }
    })
}

/// Actions without effect here; `true`: a name follows.
const WITHOUT_EFFECT: &[(&[&str], bool)] = &[
    (&["set", "tablespace"], true),
    (&["set", "access", "method", "heap"], false),
    (&["set", "without", "oids"], false),
];

/// The statement after `ALTER`; `None` if it is about no relation.
pub fn statement(r: &mut Reader<'_>, parse: Parse<'_>) -> SqlResult<Option<DdlOp>> {
    let kinds: [&[&str]; 5] =
        [&["table"], &["view"], &["materialized", "view"], &["index"], &["sequence"]];
    let Some(kind) = kinds.into_iter().find(|kind| r.take_all(kind)) else { return Ok(None) };
    let if_exists = r.take_all(&["if", "exists"]);
    let only = r.take("only");
    let name = r.object()?;
    r.take_token(&Token::Mul);
    if kind == ["table"]
        && let Some(op) = of_partition(r, &name, if_exists)?
    {
        return Ok(Some(op));
    }
    let mut alterations = Vec::new();
    loop {
        let from = r.at;
        match action(r, kind, (&name, if_exists))? {
            Some(alteration) => alterations.extend(sharding_first(alteration)),
            None if kind == ["table"]
                && is_word(r.tokens.get(from), "add")
                && exclusion_syntax::begins(&r.tokens[from + 1..]) =>
            {
                r.at = from + 1;
                let new = exclusion_syntax::read(&mut Reader::new(r.until_comma(), r.text), parse)?;
                alterations.push(Alteration::AddExclusion(Box::new(new)));
            }
            None => {
                r.at = from;
                alterations.extend(parsed(r, &name, parse)?);
            }
        }
        if !r.take_token(&Token::Comma) {
            break;
        }
    }
    r.end()?;
    if kind != ["table"] {
        let tag = format!("ALTER {}", kind.join(" ").to_uppercase());
        let applies = |alteration: &Alteration| match alteration {
            Alteration::SetDefault(..) => kind == ["view"],
            _ => alteration.is_for_any_relation(),
        };
        if !alterations.iter().all(applies) {
            return Err(SqlError::unsupported(format_args!("this form of {tag}")));
        }
        return Ok(Some(DdlOp::Table(TableOp::AlterRelation {
            tag,
            name,
            if_exists,
            alterations,
        })));
    }
    if let [Alteration::Then(op)] = alterations.as_slice()
        && !(only && op.switches_triggers())
    {
        let mut op = DdlOp::clone(op);
        if let DdlOp::Table(TableOp::SetOptions { options, .. }) = &mut op {
            options.is_only = only;
        }
        return Ok(Some(op));
    }
    alterations.extend(only.then_some(Alteration::Only));
    Ok(Some(DdlOp::Table(TableOp::Alter { table: name, if_exists, alterations })))
}

/// Takes the parameters of shard groups out of a `SET (…)`, because they need an alteration.
fn sharding_first(mut alteration: Alteration) -> Vec<Alteration> {
    if let Alteration::Then(op) = &mut alteration
        && let DdlOp::Table(TableOp::SetOptions { options, .. }) = &mut **op
        && !options.sharding.is_empty()
    {
        let sharding = Alteration::SetSharding(std::mem::take(&mut *options.sharding));
        let has_others = *options != TableOptions::default();
        return [sharding].into_iter().chain(has_others.then_some(alteration)).collect();
    }
    vec![alteration]
}

/// The next action, as sqlparser reads it.
fn parsed(
    r: &mut Reader<'_>,
    table: &QualifiedName,
    parse: Parse<'_>,
) -> SqlResult<Vec<Alteration>> {
    let name = Token::make_word(table.local(), Some('"'));
    let head = [Token::make_keyword("ALTER"), Token::make_keyword("TABLE"), name];
    let head = head.map(|token| TokenWithSpan::new(token, r.tokens[0].span));
    let mut action = r.until_comma().to_vec();
    let retypes = is_word(action.first(), "alter");
    let collation = retypes.then(|| collations::syntax::take(&mut action, r.text));
    let collation = collation.transpose()?.flatten();
    match parse(&[&head, &action[..]].concat())? {
        Some(DdlOp::Table(TableOp::Alter { mut alterations, .. })) => {
            if let [Alteration::SetType(_, ty, _)] = &mut alterations[..] {
                ty.collate(collation);
            }
            Ok(alterations)
        }
        _ => Err(r.error()),
    }
}

/// The next action, unless it is one for sqlparser.
fn action(
    r: &mut Reader<'_>,
    kind: &[&str],
    (name, if_exists): (&QualifiedName, bool),
) -> SqlResult<Option<Alteration>> {
    let then = |op| Alteration::Then(Box::new(op));
    Ok(Some(if let Some(given) = options::parameters(r)? {
        match kind {
            ["table"] | ["materialized", _] => {
                let table = name.to_owned();
                let options = options::of_table(&given)?;
                then(DdlOp::Table(TableOp::SetOptions { table, if_exists, options }))
            }
            ["index"] => {
                let each = given.into_iter().map(|(name, value)| Recording::Parameter(name, value));
                record((name, if_exists), each.collect())
            }
            ["view"] => Alteration::SetViewOptions(ViewOptions::of(&given)?),
            _ => return Err(SqlError::unsupported("changing the options of a sequence")),
        }
    } else if r.take_all(&["owner", "to"]) {
        then(grants::syntax::table_owner(r, name, if_exists)?)
    } else if r.take_all(&["set", "schema"]) {
        Alteration::SetSchema(r.name()?)
    } else if r.take_all(&["alter", "constraint"]) {
        Alteration::SetDeferral(r.name()?, read_deferral(r)?)
    } else if r.take("alter") {
        r.take("column");
        return of_column(r, (name, if_exists));
    } else if let Some(recording) = Recording::read(r)? {
        record((name, if_exists), vec![recording])
    } else if let Some((_, named)) = WITHOUT_EFFECT.iter().find(|(words, _)| r.take_all(words)) {
        named.then(|| r.name()).transpose()?;
        Alteration::Nothing
    } else if r.take_all(&["invalidate", "constraint"]) {
        Alteration::Invalidate(r.name()?)
    } else if kind == ["index"] && r.take_all(&["attach", "partition"]) {
        Alteration::AttachIndex(r.object()?)
    } else if let Some(action) = triggers::syntax::enabling(r)? {
        then(DdlOp::Trigger(TriggerOp { table: name.to_owned(), if_exists, action }))
    } else if let Some(action) = policies::syntax::enabling(r) {
        then(DdlOp::Policy(PolicyOp { table: name.to_owned(), if_exists, action }))
    } else if r.take("inherit") {
        Alteration::Inherit(r.object()?)
    } else if r.take_all(&["no", "inherit"]) {
        Alteration::NoInherit(r.object()?)
    } else if r.take("of") {
        return Err(SqlError::unsupported("a typed table").with_hint("List the columns instead."));
    } else {
        return Ok(None);
    }))
}

/// The action that records something of a relation.
fn record((name, if_exists): (&QualifiedName, bool), recordings: Vec<Recording>) -> Alteration {
    let table = name.clone();
    let options = TableOptions { recordings, ..TableOptions::default() };
    Alteration::Then(Box::new(DdlOp::Table(TableOp::SetOptions { table, if_exists, options })))
}

fn of_column(r: &mut Reader<'_>, table: (&QualifiedName, bool)) -> SqlResult<Option<Alteration>> {
    let column = r.name()?;
    Ok(Some(if r.take_all(&["drop", "expression"]) {
        Alteration::DropExpression(column, r.take_all(&["if", "exists"]))
    } else if r.take_all(&["drop", "identity"]) {
        Alteration::DropIdentity(column, r.take_all(&["if", "exists"]))
    } else if let Some(recording) = Recording::read_for(&column, r)? {
        record(table, vec![recording])
    } else {
        return Ok(identity(r)?.map(|new| Alteration::SetIdentity(column, new)));
    }))
}

/// `SET GENERATED ALWAYS SET INCREMENT 2 RESTART`, in any order.
fn identity(r: &mut Reader<'_>) -> SqlResult<Option<NewSequence>> {
    let mut new = NewSequence::default();
    loop {
        let from = r.at;
        r.take("set");
        if r.take_all(&["generated", "always"]) {
            new.identity = Some(true);
        } else if r.take_all(&["generated", "by", "default"]) {
            new.identity = Some(false);
        } else {
            let options = sequences::syntax::more_options(r, new.options.clone())?;
            if options == new.options {
                r.at = from;
                return Ok((new != NewSequence::default()).then_some(new));
            }
            new.options = options;
        }
    }
}
