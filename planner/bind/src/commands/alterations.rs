//! `ALTER` of tables, views, indexes and sequences, action by action: those that sqlparser lacks
//! are read here, the others are given to it.

use quorate_catalog::ddl_parse::partition_bound;
use quorate_catalog::operations::{Alteration, NewSequence};
use quorate_catalog::policies::PolicyOp;
use quorate_catalog::view_options::ViewOptions;
use quorate_catalog::{DdlOp, TableOptions};
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::exclusions;
use super::objects::ReadObjects;
use super::reader::Reader;
use super::{roles, sequences, storage};

/// Actions without effect here; `true`: a name follows.
const WITHOUT_EFFECT: &[(&[&str], bool)] = &[
    (&["cluster", "on"], true),
    (&["set", "tablespace"], true),
    (&["set", "access", "method", "heap"], false),
    (&["set", "without", "cluster"], false),
    (&["set", "without", "oids"], false),
    (&["set", "logged"], false),
    (&["set", "unlogged"], false),
];

/// What reads a statement that sqlparser knows.
pub type Parse<'a> = &'a dyn Fn(&[TokenWithSpan]) -> SqlResult<Option<DdlOp>>;

/// The statement after `ALTER`; `None` if it is about no relation.
pub fn statement(r: &mut Reader<'_>, parse: Parse<'_>) -> SqlResult<Option<DdlOp>> {
    let kinds: [&[&str]; 5] =
        [&["table"], &["view"], &["materialized", "view"], &["index"], &["sequence"]];
    let Some(kind) = kinds.into_iter().find(|kind| r.take_all(kind)) else { return Ok(None) };
    let if_exists = r.take_all(&["if", "exists"]);
    let only = r.take("only");
    let name = r.object_if(if_exists)?;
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
                && exclusions::begins(&r.tokens[from + 1..]) =>
            {
                r.at = from + 1;
                let new = exclusions::read(
                    &mut Reader::with_names(r.until_comma(), r.text, r.names),
                    parse,
                )?;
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
        if alterations.iter().any(|own| !own.is_for_any_relation()) {
            return Err(SqlError::unsupported(format_args!("this form of {tag}")));
        }
        return Ok(Some(DdlOp::AlterRelation { tag, name, if_exists, alterations }));
    }
    if let [Alteration::Then(op)] = alterations.as_slice()
        && !(only && op.switches_triggers())
    {
        return Ok(Some(DdlOp::clone(op)));
    }
    alterations.extend(only.then_some(Alteration::Only));
    Ok(Some(DdlOp::AlterTable { table: name, if_exists, alterations }))
}

/// Takes the parameters of shard groups out of a `SET (…)`, because they need an alteration.
fn sharding_first(mut alteration: Alteration) -> Vec<Alteration> {
    if let Alteration::Then(op) = &mut alteration
        && let DdlOp::SetOptions { options, .. } = &mut **op
        && !options.sharding.is_empty()
    {
        let sharding = Alteration::SetSharding(std::mem::take(&mut *options.sharding));
        let has_others = *options != TableOptions::default();
        return [sharding].into_iter().chain(has_others.then_some(alteration)).collect();
    }
    vec![alteration]
}

/// The next action, as sqlparser reads it.
fn parsed(r: &mut Reader<'_>, table: &str, parse: Parse<'_>) -> SqlResult<Vec<Alteration>> {
    let name = Token::make_word(quorate_types::full_name::local(table), Some('"'));
    let head = [Token::make_keyword("ALTER"), Token::make_keyword("TABLE"), name];
    let head = head.map(|token| TokenWithSpan::new(token, r.tokens[0].span));
    let mut action = r.until_comma().to_vec();
    let retypes = is_word(action.first(), "alter");
    let collation = retypes.then(|| super::collations::take(&mut action, r.text, r.names));
    let collation = collation.transpose()?.flatten();
    match parse(&[&head, &action[..]].concat())? {
        Some(DdlOp::AlterTable { mut alterations, .. }) => {
            if let [Alteration::SetType(_, ty, _)] = &mut alterations[..] {
                ty.collate(collation);
            }
            Ok(alterations)
        }
        _ => Err(r.error()),
    }
}

/// `ATTACH PARTITION` and `DETACH PARTITION`, as alterations of the partition. `IF EXISTS` is about
/// the parent: see [`DdlOp::checked_against_partitions`].
fn of_partition(r: &mut Reader<'_>, parent: &str, if_exists: bool) -> SqlResult<Option<DdlOp>> {
    let attaches = r.take_all(&["attach", "partition"]);
    if !attaches && !r.take_all(&["detach", "partition"]) {
        return Ok(None);
    }
    let (table, parent) = (r.object_if(if_exists)?, parent.to_owned());
    let alteration = match attaches {
        true => Alteration::Attach(parent, partition_bound(r.rest())?.into()),
        false => Alteration::Detach(parent),
    };
    if !r.take("concurrently") && r.take("finalize") {
        let name = quorate_types::full_name::local(&table);
        let message = format!("cannot complete detaching partition \"{name}\"");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("There's no pending concurrent detach."));
    }
    r.end()?;
    Ok(Some(DdlOp::AlterTable { table, if_exists, alterations: vec![alteration] }))
}

/// The next action, unless it is one for sqlparser.
fn action(
    r: &mut Reader<'_>,
    kind: &[&str],
    (name, if_exists): (&str, bool),
) -> SqlResult<Option<Alteration>> {
    let then = |op| Alteration::Then(Box::new(op));
    Ok(Some(if let Some(given) = storage::parameters(r)? {
        match kind {
            ["table"] | ["materialized", _] => {
                let (table, options) = (name.to_owned(), storage::of_table(&given)?);
                then(DdlOp::SetOptions { table, if_exists, options })
            }
            ["index"] => Alteration::Nothing,
            ["view"] => Alteration::SetViewOptions(ViewOptions::of(&given)?),
            _ => return Err(SqlError::unsupported("changing the options of a sequence")),
        }
    } else if r.take_all(&["owner", "to"]) {
        then(roles::table_owner(r, name, if_exists)?)
    } else if r.take_all(&["set", "schema"]) {
        Alteration::SetSchema(r.name()?)
    } else if r.take_all(&["alter", "constraint"]) {
        Alteration::SetDeferral(r.name()?, deferral(r)?)
    } else if r.take("alter") {
        r.take("column");
        return of_column(r);
    } else if let Some((_, named)) = WITHOUT_EFFECT.iter().find(|(words, _)| r.take_all(words)) {
        named.then(|| r.name()).transpose()?;
        Alteration::Nothing
    } else if kind == ["index"] && r.take_all(&["attach", "partition"]) {
        // The partition's index is attached already.
        r.object().map(|_| Alteration::Nothing)?
    } else if let Some(action) = super::triggers::enabling(r)? {
        then(DdlOp::Trigger(quorate_catalog::triggers::TriggerOp {
            table: name.to_owned(),
            if_exists,
            action,
        }))
    } else if let Some(action) = super::policies::enabling(r) {
        then(DdlOp::Policy(PolicyOp { table: name.to_owned(), if_exists, action }))
    } else if r.take("inherit") || r.take_all(&["no", "inherit"]) || r.take("of") {
        return Err(SqlError::unsupported("inheritance"));
    } else {
        return Ok(None);
    }))
}

pub(super) fn deferral(r: &mut Reader<'_>) -> SqlResult<Option<bool>> {
    let never = r.take_all(&["not", "deferrable"]);
    let may = !never && r.take("deferrable");
    let deferred =
        !r.take_all(&["initially", "immediate"]) && r.take_all(&["initially", "deferred"]);
    if never && deferred {
        return Err(SqlError::syntax("constraint declared INITIALLY DEFERRED must be DEFERRABLE"));
    }
    Ok((may || r.take("deferrable") || deferred).then_some(deferred))
}

fn of_column(r: &mut Reader<'_>) -> SqlResult<Option<Alteration>> {
    let column = r.name()?;
    Ok(Some(if r.take_all(&["drop", "expression"]) {
        r.take_all(&["if", "exists"]);
        Alteration::DropExpression(column)
    } else if r.take_all(&["drop", "identity"]) {
        Alteration::DropIdentity(column, r.take_all(&["if", "exists"]))
    } else if r.take_all(&["set", "statistics"]) {
        sequences::number(r).map(|_| Alteration::Nothing)?
    } else if r.take_all(&["set", "storage"]) || r.take_all(&["set", "compression"]) {
        r.name().map(|_| Alteration::Nothing)?
    } else if storage::parameters(r)?.is_some() {
        Alteration::Nothing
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
            let options = sequences::more_options(r, new.options.clone())?;
            if options == new.options {
                r.at = from;
                return Ok((new != NewSequence::default()).then_some(new));
            }
            new.options = options;
        }
    }
}
