//! Reads the statements on functions and procedures, and `DO`.

use std::mem::discriminant;

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::routines::lookup::RoutineName;
use quorate_catalog::routines::syntax::{arguments, name, written_type};
use quorate_catalog::routines::{
    Argument, BodyForm, Language, Mode, Parallel, RoutineKind, Volatility,
};
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::Token;

use super::{NewRoutine, Property, RoutineAlteration, RoutineOp, aggregate_syntax};
use crate::statement::DdlOp;

/// The clauses that consist of fixed words.
const FIXED: [(&[&str], Property); 15] = [
    (&["immutable"], Property::Volatility(Volatility::Immutable)),
    (&["stable"], Property::Volatility(Volatility::Stable)),
    (&["volatile"], Property::Volatility(Volatility::Volatile)),
    (&["strict"], Property::Strict(true)),
    (&["returns", "null", "on", "null", "input"], Property::Strict(true)),
    (&["called", "on", "null", "input"], Property::Strict(false)),
    (&["security", "definer"], Property::SecurityDefiner(true)),
    (&["security", "invoker"], Property::SecurityDefiner(false)),
    (&["external", "security", "definer"], Property::SecurityDefiner(true)),
    (&["external", "security", "invoker"], Property::SecurityDefiner(false)),
    (&["leakproof"], Property::Leakproof(true)),
    (&["not", "leakproof"], Property::Leakproof(false)),
    (&["parallel", "safe"], Property::Parallel(Parallel::Safe)),
    (&["parallel", "restricted"], Property::Parallel(Parallel::Restricted)),
    (&["parallel", "unsafe"], Property::Parallel(Parallel::Unsafe)),
];

/// The kind that the next word names: `Some(None)` for `ROUTINE`.
pub(crate) fn kind(r: &mut Reader<'_>) -> Option<Option<RoutineKind>> {
    let kinds = [
        ("function", Some(RoutineKind::Function)),
        ("procedure", Some(RoutineKind::Procedure)),
        ("aggregate", Some(RoutineKind::Aggregate)),
        ("routine", None),
    ];
    kinds.into_iter().find(|(word, _)| r.take(word)).map(|(_, kind)| kind)
}

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let replaces = verb == "create" && r.take_all(&["or", "replace"]);
    let op = match (verb, kind(r)) {
        ("create", Some(Some(RoutineKind::Aggregate))) => {
            RoutineOp::Create(aggregate_syntax::create(r, replaces)?)
        }
        ("create", Some(Some(kind))) => RoutineOp::Create(create(r, kind, replaces)?),
        ("alter", Some(kind)) => RoutineOp::Alter(name(r, kind)?, alteration(r)?),
        ("drop", Some(kind)) => {
            let if_exists = r.take_all(&["if", "exists"]);
            let names = names(r, kind)?;
            RoutineOp::Drop { names, if_exists, cascade: !r.take("restrict") && r.take("cascade") }
        }
        _ => return Ok(None),
    };
    r.end().map(|()| Some(DdlOp::Routine(op)))
}

/// A list of existing routines.
pub(crate) fn names(r: &mut Reader<'_>, kind: Option<RoutineKind>) -> SqlResult<Vec<RoutineName>> {
    r.separated(|r| name(r, kind))
}

fn alteration(r: &mut Reader<'_>) -> SqlResult<RoutineAlteration> {
    if r.take_all(&["rename", "to"]) {
        return r.name().map(RoutineAlteration::Rename);
    } else if r.take_all(&["set", "schema"]) {
        return r.name().map(RoutineAlteration::SetSchema);
    } else if r.take("depends") || r.take_all(&["no", "depends"]) {
        return Err(SqlError::unsupported("DEPENDS ON EXTENSION"));
    }
    let mut properties = Vec::new();
    add_property(r, &mut properties)?;
    while !r.take("restrict") && r.peek().is_some() {
        add_property(r, &mut properties)?;
    }
    Ok(RoutineAlteration::Set(properties))
}

fn redundant() -> SqlError {
    SqlError::syntax("conflicting or redundant options")
}

fn create(r: &mut Reader<'_>, kind: RoutineKind, replaces: bool) -> SqlResult<NewRoutine> {
    let name = r.object()?;
    let mut arguments = arguments(r)?;
    let mut result = None;
    let mut returns_set = false;
    if kind == RoutineKind::Function
        && !is_word(r.tokens.get(r.at + 1), "null")
        && r.take("returns")
    {
        if r.take("table") {
            if arguments.iter().any(|argument| argument.mode.is_output()) {
                return Err(SqlError::syntax(
                    "OUT and INOUT arguments aren't allowed in TABLE functions",
                ));
            }
            let columns = self::arguments(r)?.into_iter();
            arguments.extend(columns.map(|column| Argument { mode: Mode::Table, ..column }));
            returns_set = true;
        } else {
            returns_set = r.take("setof");
            result = Some(written_type(r)?);
        }
    }
    let mut language = None;
    let mut body = None;
    let mut properties = Vec::new();
    while r.peek().is_some() {
        let is_repeated = if r.take("language") {
            language.replace(self::language(r)?).is_some()
        } else if r.take("as") {
            let text = r.string()?;
            if r.take_token(&Token::Comma) {
                return Err(SqlError::unsupported("a function in a shared library"));
            }
            body.replace((text, BodyForm::Text)).is_some()
        } else if let Some(text) = standard_body(r)? {
            if *language.get_or_insert(Language::Sql) != Language::Sql {
                return Err(invalid("inline SQL function body only valid for language SQL"));
            }
            body.replace(text).is_some()
        } else {
            add_property(r, &mut properties).map(|()| false)?
        };
        if is_repeated {
            return Err(redundant());
        }
    }
    let language = language.ok_or_else(|| invalid("no language specified"))?;
    let (body, form) = body.ok_or_else(|| invalid("no function body specified"))?;
    Ok(NewRoutine {
        name,
        kind,
        replaces,
        arguments,
        result,
        returns_set,
        language,
        body,
        form: Some(if language == Language::Sql { form } else { BodyForm::Text }),
        properties,
        aggregate: None,
        moving: None,
    })
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

/// The statements of `RETURN expression` or `BEGIN ATOMIC … END`, if one of them is next.
fn standard_body(r: &mut Reader<'_>) -> SqlResult<Option<(String, BodyForm)>> {
    let form = if is_word(r.peek(), "return") { BodyForm::Return } else { BodyForm::Atomic };
    let tokens = if r.take_all(&["begin", "atomic"]) {
        match r.rest().split_last() {
            Some((end, statements)) if is_word(Some(end), "end") => statements,
            _ => return Err(r.error()),
        }
    } else if is_word(r.peek(), "return") {
        r.rest()
    } else {
        return Ok(None);
    };
    let statements = tokens.split(|token| token.token == Token::SemiColon);
    let statements = statements.filter_map(|statement| match statement.split_first()? {
        (first, value) if is_word(Some(first), "return") => {
            Some(format!("SELECT {}", r.text_of(value)))
        }
        _ => Some(r.text_of(statement).to_owned()),
    });
    Ok(Some((statements.collect::<Vec<_>>().join(";\n"), form)))
}

/// The body after `DO`.
pub fn block(r: &mut Reader<'_>) -> SqlResult<String> {
    let check_language =
        |r: &mut Reader<'_>| match r.take("language") && language(r)? == Language::Sql {
            true => Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "language \"sql\" does not support inline code execution",
            )),
            false => Ok(()),
        };
    let body = check_language(r).and_then(|()| r.string())?;
    check_language(r).map(|()| body)
}

/// The name after `LANGUAGE`.
fn language(r: &mut Reader<'_>) -> SqlResult<Language> {
    let name = r.string().or_else(|_| r.name())?;
    match name.to_lowercase().as_str() {
        "sql" => Ok(Language::Sql),
        "plpgsql" => Ok(Language::PlPgSql),
        "c" | "internal" => Err(SqlError::unsupported(format_args!("the language {name}"))
            .with_hint("Write the routine in SQL or PL/pgSQL.")),
        _ => {
            let message = format!("language \"{name}\" does not exist");
            let error = SqlError::new(SqlState::UNDEFINED_OBJECT, message);
            Err(error.with_hint("The languages are sql and plpgsql."))
        }
    }
}

fn add_property(r: &mut Reader<'_>, all: &mut Vec<Property>) -> SqlResult<()> {
    let property = if let Some((_, fixed)) = FIXED.iter().find(|(words, _)| r.take_all(words)) {
        fixed.clone()
    } else if r.take("cost") {
        Property::Cost(positive(r, "COST")?)
    } else if r.take("rows") {
        Property::Rows(positive(r, "ROWS")?)
    } else if r.take("set") {
        setting(r)?
    } else if r.take("reset") {
        Property::Reset(
            (!r.take("all")).then(|| r.parts()).transpose()?.map(|parts| parts.join(".")),
        )
    } else if let Some(word) =
        ["window", "support", "transform"].into_iter().find(|word| r.take(word))
    {
        return Err(SqlError::unsupported(format_args!("{} in a routine", word.to_uppercase())));
    } else {
        return Err(r.error());
    };
    let may_repeat = matches!(property, Property::Set(..) | Property::Reset(_));
    if !may_repeat && all.iter().any(|known| discriminant(known) == discriminant(&property)) {
        return Err(redundant());
    }
    all.push(property);
    Ok(())
}

fn positive(r: &mut Reader<'_>, clause: &str) -> SqlResult<String> {
    let is_negative = r.take_token(&Token::Minus);
    let error = r.error();
    let Some(Token::Number(digits, _)) = r.advance().map(|next| &next.token) else {
        return Err(error);
    };
    match digits.parse::<f32>() {
        Ok(number) if number > 0.0 && !is_negative => Ok(number.to_string()),
        _ => {
            let message = format!("{clause} must be positive");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

fn setting(r: &mut Reader<'_>) -> SqlResult<Property> {
    let is_zone = r.take_all(&["time", "zone"]);
    let name = if is_zone { String::from("timezone") } else { r.parts()?.join(".").to_lowercase() };
    if r.take_all(&["from", "current"]) {
        return Ok(Property::Set(name, Vec::new()));
    } else if !is_zone && !r.take("to") && !r.take_token(&Token::Eq) {
        return Err(r.error());
    } else if r.take("default") {
        return Ok(Property::Reset(Some(name)));
    }
    let mut values = Vec::new();
    while values.is_empty() || r.take_token(&Token::Comma) {
        let sign = if r.take_token(&Token::Minus) { "-" } else { "" };
        values.push(match r.peek().map(|next| &next.token) {
            Some(Token::Number(digits, _)) => {
                r.advance().map(|_| format!("{sign}{digits}")).unwrap_or_default()
            }
            _ => r.string().or_else(|_| r.name())?,
        });
    }
    Ok(Property::Set(name, values))
}
