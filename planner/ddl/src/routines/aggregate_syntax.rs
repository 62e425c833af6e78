//! `CREATE AGGREGATE`.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::routines::aggregates::NewAggregate;
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};
use quorate_catalog::routines::syntax::{arguments, name, written_type};
use quorate_catalog::routines::{Argument, Language, Mode, Parallel, RoutineKind, Volatility};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::moving::Moving;
use super::{NewRoutine, Property};

/// Clauses that only offer a faster way to the same result. They are accepted and not stored.
const HINTS: &str = "combinefunc deserialfunc finalfunc_modify mfinalfunc mfinalfunc_extra \
    mfinalfunc_modify minitcond minvfunc msfunc msspace mstype serialfunc sortop sspace";

/// The clauses in the last brackets: each name with the tokens of its value.
struct Clauses<'r, 'a> {
    reader: &'r Reader<'a>,
    all: Vec<(String, &'a [TokenWithSpan])>,
}

impl<'r, 'a> Clauses<'r, 'a> {
    fn read(r: &'r mut Reader<'a>) -> SqlResult<Self> {
        let is_open = r.take_token(&Token::LParen);
        let tokens = is_open.then(|| r.until_closed()).flatten().ok_or_else(|| r.error())?;
        let mut list = Reader::new(tokens, r.text);
        let mut all = Vec::new();
        while all.is_empty() || list.take_token(&Token::Comma) {
            let name = list.name()?;
            list.take_token(&Token::Eq);
            // `sfunc1`, `stype1` and `initcond1` are old spellings.
            all.push((name.trim_end_matches('1').to_owned(), list.until_comma()));
        }
        Ok(Self { reader: r, all })
    }

    /// Removes a clause, and reads its value.
    fn take<T>(
        &mut self,
        clause: &str,
        read: impl FnOnce(&mut Reader<'a>) -> SqlResult<T>,
    ) -> SqlResult<Option<T>> {
        let place = self.all.iter().position(|(name, _)| name == clause);
        let value = |place| {
            let (_, tokens) = self.all.remove(place);
            let mut r = Reader::new(tokens, self.reader.text);
            read(&mut r).and_then(|value| r.end().map(|()| value))
        };
        place.map(value).transpose()
    }
}

fn function(r: &mut Reader<'_>) -> SqlResult<RoutineName> {
    name(r, Some(RoutineKind::Function))
}

/// A string, a number or a word; empty if nothing follows.
fn text(r: &mut Reader<'_>) -> SqlResult<String> {
    r.string().or_else(|_| {
        let tokens = r.rest();
        Ok(if tokens.is_empty() { String::new() } else { r.text_of(tokens).to_owned() })
    })
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

fn parallel(r: &mut Reader<'_>) -> SqlResult<Parallel> {
    match text(r)?.to_lowercase().as_str() {
        "safe" => Ok(Parallel::Safe),
        "restricted" => Ok(Parallel::Restricted),
        "unsafe" => Ok(Parallel::Unsafe),
        _ => Err(SqlError::syntax("parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE")),
    }
}

/// The argument that `BASETYPE` declares, in the old form without a list of arguments.
fn base_type(r: &mut Reader<'_>) -> SqlResult<Option<Argument<WrittenType>>> {
    let word = r.string().or_else(|_| r.name());
    if word.is_ok_and(|word| word.eq_ignore_ascii_case("any")) {
        return Ok(None);
    }
    r.at = 0;
    Ok(Some(Argument { name: None, mode: Mode::In, ty: written_type(r)?, default: None }))
}

/// The clauses for moving frames, if they are complete and name a type that Quorate has.
fn moving(clauses: &mut Clauses<'_, '_>) -> Option<Box<Moving>> {
    Some(Box::new(Moving {
        state: clauses.take("mstype", written_type).ok()??,
        forward: clauses.take("msfunc", function).ok()??,
        inverse: clauses.take("minvfunc", function).ok()??,
    }))
}

/// What follows `CREATE AGGREGATE`.
pub(super) fn create(r: &mut Reader<'_>, replaces: bool) -> SqlResult<NewRoutine> {
    let name = r.object()?;
    let start = r.at;
    let has_list = r.take_token(&Token::LParen) && r.until_closed().is_some() && r.peek().is_some();
    r.at = start;
    let listed = has_list.then(|| arguments(r)).transpose()?;
    let mut clauses = Clauses::read(r)?;
    let arguments = match (listed, clauses.take("basetype", base_type)?) {
        (Some(listed), None) => listed,
        (None, Some(only)) => Vec::from_iter(only),
        (None, None) => return Err(invalid("aggregate input type must be specified")),
        (Some(_), Some(_)) => {
            return Err(invalid("basetype is redundant with aggregate input type specification"));
        }
    };
    if arguments.iter().any(|argument| argument.mode.is_output() || argument.default.is_some()) {
        return Err(SqlError::unsupported("an output or a default among an aggregate's arguments"));
    }
    let state = clauses.take("stype", written_type)?;
    let step = clauses.take("sfunc", function)?;
    let extra = clauses.take("finalfunc_extra", text)?.map(|word| word.to_lowercase());
    let aggregate = NewAggregate {
        state: state.ok_or_else(|| invalid("aggregate stype must be specified"))?,
        step: step.ok_or_else(|| invalid("aggregate sfunc must be specified"))?,
        initial: clauses.take("initcond", text)?,
        finish: clauses.take("finalfunc", function)?,
        has_extra_arguments: extra.is_some_and(|word| !["false", "off", "0"].contains(&&*word)),
    };
    let moving = moving(&mut clauses);
    let mut properties = vec![Property::Volatility(Volatility::Immutable)];
    properties.extend(clauses.take("parallel", parallel)?.map(Property::Parallel));
    let is_hint = |clause: &str| HINTS.split_whitespace().any(|hint| hint == clause);
    if let Some((clause, _)) = clauses.all.iter().find(|(clause, _)| !is_hint(clause)) {
        return Err(SqlError::syntax(format!("aggregate attribute \"{clause}\" not recognized")));
    }
    Ok(NewRoutine {
        name,
        kind: RoutineKind::Aggregate,
        replaces,
        arguments,
        result: None,
        returns_set: false,
        language: Language::Sql,
        body: String::new(),
        form: None,
        properties,
        aggregate: Some(Box::new(aggregate)),
        moving,
    })
}
