//! `CREATE FUNCTION` and related statements, and the names and types that they write.

use std::mem::discriminant;

use quorate_catalog::named::Names;
use quorate_catalog::routines::changes::{NewRoutine, Property, RoutineAlteration, RoutineOp};
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};
use quorate_catalog::routines::{
    Argument, BodyForm, Language, Mode, Parallel, RoutineKind, Volatility,
};
use quorate_catalog::{DdlOp, NewType, new_type, object_name};
use quorate_syntax::dialect::Postgres;
use quorate_syntax::tokens::{is_word, syntax_error, tokenize};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::pseudo::Pseudo;
use sqlparser::ast::{ArrayElemTypeDef, DataType};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::objects::ReadObjects;
use super::reader::Reader;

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
pub(super) fn kind(r: &mut Reader<'_>) -> Option<Option<RoutineKind>> {
    let kinds = [
        ("function", Some(RoutineKind::Function)),
        ("procedure", Some(RoutineKind::Procedure)),
        ("aggregate", Some(RoutineKind::Aggregate)),
        ("routine", None),
    ];
    kinds.into_iter().find(|(word, _)| r.take(word)).map(|(_, kind)| kind)
}

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub(super) fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let replaces = verb == "create" && r.take_all(&["or", "replace"]);
    let op = match (verb, kind(r)) {
        ("create", Some(Some(RoutineKind::Aggregate))) => {
            RoutineOp::Create(super::aggregates::create(r, replaces)?)
        }
        ("create", Some(Some(kind))) => RoutineOp::Create(create(r, kind, replaces)?),
        ("alter", Some(kind)) => RoutineOp::Alter(name(r, kind)?, alteration(r)?),
        ("drop", Some(kind)) => {
            let if_exists = r.take_all(&["if", "exists"]);
            let names = names(r, kind, if_exists)?;
            RoutineOp::Drop { names, if_exists, cascade: !r.take("restrict") && r.take("cascade") }
        }
        _ => return Ok(None),
    };
    r.end().map(|()| Some(DdlOp::Routine(op)))
}

/// A list of existing routines.
pub(super) fn names(
    r: &mut Reader<'_>,
    kind: Option<RoutineKind>,
    if_exists: bool,
) -> SqlResult<Vec<RoutineName>> {
    let mut all = vec![name_if(r, kind, if_exists)?];
    while r.take_token(&Token::Comma) {
        all.push(name_if(r, kind, if_exists)?);
    }
    Ok(all)
}

/// An existing routine, with or without its arguments.
pub(super) fn name(r: &mut Reader<'_>, kind: Option<RoutineKind>) -> SqlResult<RoutineName> {
    name_if(r, kind, false)
}

fn name_if(
    r: &mut Reader<'_>,
    kind: Option<RoutineKind>,
    if_exists: bool,
) -> SqlResult<RoutineName> {
    let written = r.parts()?;
    let candidates = match r.names.of_routine(&written) {
        Err(_) if if_exists => Vec::new(),
        found => found?,
    };
    let has_arguments = r.peek().is_some_and(|next| next.token == Token::LParen);
    let mut routine = RoutineName { written, candidates, arguments: None, kind };
    let start = r.at;
    routine.arguments = match has_arguments.then(|| arguments(r)).transpose() {
        // A built-in function may take types that no routine of a user can take.
        Err(error) if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => {
            r.at = start + 1;
            r.until_closed().ok_or(error)?;
            routine.candidates.clear();
            None
        }
        read => read?,
    };
    Ok(routine)
}

/// The routine that a text such as `f(integer)` names.
///
/// # Errors
/// `42601`, `3F000`
pub fn routine_named(text: &str, names: Names<'_>) -> SqlResult<RoutineName> {
    let tokens = tokenize(text)?;
    let mut r = Reader::with_names(&tokens, text, names);
    name(&mut r, None).and_then(|routine| r.end().map(|()| routine))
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
    let (name, mut arguments) = (r.new_object()?, arguments(r)?);
    let (mut result, mut returns_set) = (None, false);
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
    let (mut language, mut body, mut properties) = (None, None, Vec::new());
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
pub(super) fn block(r: &mut Reader<'_>) -> SqlResult<String> {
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
        "c" | "internal" => Err(SqlError::unsupported(format_args!("the language {name}"))),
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
        Property::Reset((!r.take("all")).then(|| r.parts()).transpose()?.map(|it| it.join(".")))
    } else if let Some(word) = ["window", "support", "transform"].into_iter().find(|it| r.take(it))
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
    let (is_negative, error) = (r.take_token(&Token::Minus), r.error());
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

/// A list of arguments in brackets.
pub(super) fn arguments(r: &mut Reader<'_>) -> SqlResult<Vec<Argument<WrittenType>>> {
    let is_open = r.take_token(&Token::LParen);
    let tokens = is_open.then(|| r.until_closed()).flatten().ok_or_else(|| r.error())?;
    // An aggregate without arguments is written with a star.
    let tokens = if matches!(tokens, [only] if only.token == Token::Mul) { &[] } else { tokens };
    if tokens.windows(2).any(|it| is_word(it.first(), "order") && is_word(it.get(1), "by")) {
        return Err(SqlError::unsupported("an ordered-set aggregate"));
    }
    let (mut list, mut all) = (Reader::with_names(tokens, r.text, r.names), Vec::new());
    while !tokens.is_empty() && (all.is_empty() || list.take_token(&Token::Comma)) {
        let tokens = list.until_comma();
        let is_default =
            |token: &TokenWithSpan| token.token == Token::Eq || is_word(Some(token), "default");
        let (declared, default) = match tokens.iter().position(is_default) {
            Some(place) => (&tokens[..place], Some(r.text_of(&tokens[place + 1..]).to_owned())),
            None => (tokens, None),
        };
        let argument = argument(&mut Reader::with_names(declared, r.text, r.names))?;
        all.push(Argument { default, ..argument });
    }
    list.end().map(|()| all)
}

fn mode(r: &mut Reader<'_>) -> Option<Mode> {
    let modes: [(&[&str], Mode); 5] = [
        (&["in", "out"], Mode::InOut),
        (&["in"], Mode::In),
        (&["out"], Mode::Out),
        (&["inout"], Mode::InOut),
        (&["variadic"], Mode::Variadic),
    ];
    modes.into_iter().find(|(words, _)| r.take_all(words)).map(|(_, mode)| mode)
}

/// `[mode] [name] [mode] type`. The first word is a name unless all words form one type.
fn argument(r: &mut Reader<'_>) -> SqlResult<Argument<WrittenType>> {
    let (first_mode, start) = (mode(r), r.at);
    let _ = written_type(r);
    let has_name = r.at < r.tokens.len() && r.tokens.len() > start + 1;
    r.at = start;
    let name = has_name.then(|| r.name()).transpose()?;
    let mode = first_mode.or_else(|| mode(r)).unwrap_or(Mode::In);
    let ty = written_type(r)?;
    r.end().map(|()| Argument { name, mode, ty, default: None })
}

/// The next type. Its tokens are consumed even if it is refused.
pub fn written_type(r: &mut Reader<'_>) -> SqlResult<WrittenType> {
    let start = r.at;
    let mut parts = r.parts()?;
    if r.take_token(&Token::Mod) && r.take("type") {
        let column = parts.pop().unwrap_or_default();
        return match parts.is_empty() {
            true => Err(SqlError::syntax("improper %TYPE reference (too few dotted names)")),
            false => Ok(WrittenType::OfColumn(r.names.existing(&parts)?, column)),
        };
    }
    match parts.join(".").trim_start_matches("pg_catalog.") {
        "void" => return Ok(WrittenType::Plain(PgType::Void.into())),
        name @ ("event_trigger"
        | "internal"
        | "cstring"
        | "any"
        | "anyrange"
        | "anymultirange"
        | "anycompatiblerange"
        | "anycompatiblenonarray"
        | "regprocedure"
        | "regnamespace"
        | "regrole") => {
            return Err(SqlError::unsupported(format_args!("the type {name} in a routine")));
        }
        name if let Some(pseudo) = Pseudo::named(name) => return Ok(WrittenType::Pseudo(pseudo)),
        _ => {}
    }
    // No type is longer than this, and the rest may be a whole body.
    let rest = &r.tokens[start..r.tokens.len().min(start + 32)];
    let mut parser = Parser::new(&Postgres).with_tokens_with_locations(rest.to_vec());
    let parsed = parser.parse_data_type();
    let mut ty = parsed.map_err(|error| syntax_error(&error, rest, r.text))?;
    r.at = start + parser.index().min(rest.len());
    if r.take("array") {
        ty = DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(ty), None));
    }
    let (element, array) = match &ty {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => (&**element, true),
        plain => (plain, false),
    };
    match (new_type(&ty, r.names), element) {
        (Err(error), DataType::Custom(name, _)) => {
            let name = object_name(name, r.names)?;
            let is_row = r.names.catalog().is_some_and(|catalog| catalog.row_type(&name).is_some());
            is_row.then_some(NewType::Named { name, array }).ok_or(error)
        }
        (ty, _) => ty,
    }
    .map(WrittenType::Plain)
}
