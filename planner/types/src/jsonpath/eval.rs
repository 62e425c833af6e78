//! Finding the items of a path in a document.
//!
//! Items are handed on one at a time, so that a search can end with the first, and what was found
//! before an error is known.

use std::cell::OnceCell;
use std::ptr::from_ref;
use std::sync::Arc;

use super::offsets::{Offsets, of_objects};
use super::tree::{Expr, LAST_LEVEL, Path, Step};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::json::Json;
use crate::moment::Moment;
use crate::numeric::Numeric;
use crate::pattern::{Options, Pattern};
use crate::watchdog;
use crate::watchdog::Reported as _;

/// The id of an object that is no part of the document, such as that of a variable.
const OTHER_OBJECT_ID: i64 = 10_000_000_000;

/// Why a search ends early.
enum Stop {
    Found,
    Failed(SqlError),
}

impl From<SqlError> for Stop {
    fn from(error: SqlError) -> Self {
        Self::Failed(error)
    }
}

type Flow = Result<(), Stop>;
type Sink<'s> = &'s mut dyn FnMut(&Json) -> Flow;

fn fail<T>(state: SqlState, message: impl Into<String>) -> Result<T, Stop> {
    Err(SqlError::new(state, message).into())
}

/// What is left of an outcome where errors about the data mean "unknown".
fn quietly<T>(outcome: Result<T, Stop>) -> SqlResult<Option<T>> {
    match outcome {
        Err(Stop::Failed(error)) if !error.sqlstate.code().starts_with("22") => Err(error),
        other => Ok(other.ok()),
    }
}

/// The expression of `like_regex`.
pub(super) fn pattern_of(pattern: &str, flags: &str) -> SqlResult<Arc<Pattern>> {
    if flags.contains(|flag| !"ismxq".contains(flag)) {
        return Err(SqlError::syntax("invalid input syntax for type jsonpath"));
    }
    let mode = match ['q', 'x', 's', 'm'].map(|flag| flags.contains(flag)) {
        [true, ..] => 'q',
        [_, true, ..] => return Err(SqlError::unsupported("the XQuery flag \"x\"")),
        [.., true, true] => 'w',
        [.., true, false] => 's',
        [.., false, true] => 'n',
        [.., false, false] => 'p',
    };
    let case = if flags.contains('i') { 'i' } else { 'c' };
    let mut options = Options::default();
    options.set(case).and(options.set(mode))?;
    Pattern::of(pattern, options)
}

impl Json {
    /// A string as the date or the time that it has in ISO format. Other values stay as they are.
    ///
    /// # Errors
    /// `22031` for a string of another form.
    pub fn into_moment(self) -> SqlResult<Self> {
        match &self {
            Self::String(text) => Moment::parse(text, None).map(Self::Moment),
            _ => Ok(self),
        }
    }
}

impl Path {
    fn scope<'a>(
        &self,
        (root, offsets): (&'a Json, &'a OnceCell<Offsets>),
        variables: &'a Json,
    ) -> Scope<'a> {
        let is_lax = !self.strict;
        let uses_zone = self.uses_zone;
        Scope {
            root,
            offsets,
            variables,
            current: root,
            last: 0,
            lax: is_lax,
            skips: is_lax,
            uses_zone,
        }
    }

    /// Returns the items that the path finds. With `silent`, a data error ends the search and is
    /// not reported.
    pub fn query(&self, root: &Json, variables: &Json, silent: bool) -> SqlResult<Vec<Json>> {
        let (mut found, offsets) = (Vec::new(), OnceCell::new());
        let ended = self.scope((root, &offsets), variables).each(&self.expr, &mut |item| {
            found.push(match item {
                Json::Moment(moment) => Json::String(moment.text()),
                other => other.clone(),
            });
            Ok(())
        });
        match ended {
            Err(Stop::Failed(error)) if !silent => Err(error),
            ended => quietly(ended).map(|_| found),
        }
    }

    /// Whether the path finds any item; `None` after a suppressed error.
    pub fn exists(&self, root: &Json, variables: &Json, silent: bool) -> SqlResult<Option<bool>> {
        let offsets = OnceCell::new();
        match self.scope((root, &offsets), variables).exists(&self.expr) {
            Err(Stop::Failed(error)) if !silent => Err(error),
            ended => quietly(ended),
        }
    }
}

#[derive(Clone, Copy)]
struct Scope<'a> {
    root: &'a Json,
    /// The offsets of the root's objects, once they are needed.
    offsets: &'a OnceCell<Offsets>,
    variables: &'a Json,
    /// `@`
    current: &'a Json,
    /// `last`
    last: i64,
    /// Arrays stand for their elements, and other items for arrays of one.
    lax: bool,
    /// Items that have not the structure asked for are left out.
    skips: bool,
    uses_zone: bool,
}

fn member<'j>(item: &'j Json, key: &str) -> Option<&'j Json> {
    let Json::Object(members) = item else { return None };
    watchdog::progress(size_of_val(&members[..]));
    members.iter().find(|(name, _)| name == key).map(|(_, node)| &node.value)
}

fn children(item: &Json) -> Option<Vec<&Json>> {
    match item {
        Json::Array(items) => Some(items.iter().reported().map(|node| &node.value).collect()),
        Json::Object(members) => {
            Some(members.iter().reported().map(|(_, node)| &node.value).collect())
        }
        _ => None,
    }
}

fn whole(number: i64) -> Json {
    Json::Number(Numeric::of_int(number))
}

impl Scope<'_> {
    #[recursive::recursive]
    fn each(self, expr: &Expr, sink: Sink<'_>) -> Flow {
        watchdog::step();
        match expr {
            Expr::Literal(value) => sink(value),
            Expr::Root => sink(self.root),
            Expr::Current => sink(self.current),
            Expr::Last => sink(&whole(self.last)),
            Expr::Variable(name) => match member(self.variables, name) {
                Some(value) => sink(value),
                // Operators have no variables at all.
                None if *self.variables == Json::Null => sink(&Json::Null),
                None => {
                    let message = format!("could not find jsonpath variable \"{name}\"");
                    fail(SqlState::UNDEFINED_OBJECT, message)
                }
            },
            Expr::Steps(start, steps) => self.each(start, &mut |item| self.walk(steps, item, sink)),
            Expr::Sign(sign, of) => self.operands(of)?.iter().try_for_each(|item| match item {
                Json::Number(n) => {
                    sink(&Json::Number(if *sign == '-' { n.neg() } else { n.clone() }))
                }
                _ => fail(
                    SqlState::JSON_NUMBER_NOT_FOUND,
                    format!("operand of unary jsonpath operator {sign} is not a numeric value"),
                ),
            }),
            Expr::Binary(a, op, b) if !expr.is_predicate() => {
                sink(&Json::Number(self.compute(a, op, b)?))
            }
            predicate => sink(&self.test(predicate)?.map_or(Json::Null, Json::Bool)),
        }
    }

    fn unwrapped(self, item: &Json, sink: Sink<'_>) -> Flow {
        match item {
            Json::Array(items) if self.lax => items.iter().try_for_each(|node| sink(&node.value)),
            item => sink(item),
        }
    }

    fn operands(self, expr: &Expr) -> Result<Vec<Json>, Stop> {
        let mut found = Vec::new();
        let mut keep = |item: &Json| {
            watchdog::step();
            found.push(item.clone());
            Ok(())
        };
        self.each(expr, &mut |item| self.unwrapped(item, &mut keep))?;
        Ok(found)
    }

    fn exists(self, expr: &Expr) -> Result<bool, Stop> {
        if let (true, Expr::Sign(_, of)) = (self.lax, expr) {
            return Ok(self.operands(of)?.iter().any(|item| matches!(item, Json::Number(_))));
        }
        let mut any = false;
        let ended = self.each(expr, &mut |_| {
            any = true;
            if self.lax { Err(Stop::Found) } else { Ok(()) }
        });
        if let Err(Stop::Failed(error)) = ended { Err(error.into()) } else { Ok(any) }
    }

    fn compute(self, a: &Expr, op: &str, b: &Expr) -> Result<Numeric, Stop> {
        let one = |items: Vec<Json>, side: &str| match items[..] {
            [Json::Number(ref number)] => Ok(number.clone()),
            _ => fail(
                SqlState::SINGLETON_JSON_ITEM_REQUIRED,
                format!("{side} operand of jsonpath operator {op} is not a single numeric value"),
            ),
        };
        let (a, b) = (self.operands(a)?, self.operands(b)?);
        let (a, b) = (one(a, "left")?, one(b, "right")?);
        Ok(match op {
            "+" => a.add(&b),
            "-" => a.add(&b.neg()),
            "*" => a.mul(&b),
            "/" => a.div(&b),
            _ => a.rem(&b),
        }?)
    }

    #[recursive::recursive]
    fn test(self, predicate: &Expr) -> SqlResult<Option<bool>> {
        Ok(match predicate {
            Expr::Binary(a, op @ ("&&" | "||"), b) => match (self.test(a)?, Some(*op == "||")) {
                (a, decides) if a == decides => a,
                (a, decides) => self.test(b).map(|b| if b == decides { b } else { b.and(a) })?,
            },
            Expr::Binary(a, op, b) => {
                let Some(a) = quietly(self.operands(a))? else { return Ok(None) };
                let Some(b) = quietly(self.operands(b))? else { return Ok(None) };
                let mut failure = None;
                let pairs = a.iter().flat_map(|a| b.iter().map(move |b| (a, b)));
                let outcomes = pairs.map(|(a, b)| compare(a, op, b, self.uses_zone));
                let holds = self.any(outcomes.map_while(|o| o.map_err(|e| failure = Some(e)).ok()));
                failure.map_or(Ok(holds), Err)?
            }
            Expr::LikeRegex(of, pattern, flags) => {
                let pattern = pattern_of(pattern, flags)?;
                let matches = |item| match item {
                    Json::String(text) => Some(pattern.is_match(&text)),
                    _ => None,
                };
                quietly(self.operands(of))?.and_then(|all| self.any(all.into_iter().map(matches)))
            }
            Expr::Not(of) => self.test(of)?.map(|holds| !holds),
            Expr::IsUnknown(of) => Some(self.test(of)?.is_none()),
            Expr::Exists(of) => quietly(self.exists(of))?,
            _ => return Err(SqlError::internal("a value of a path as a predicate")),
        })
    }

    /// One true outcome suffices, except in strict mode if another is unknown.
    fn any(self, outcomes: impl Iterator<Item = Option<bool>>) -> Option<bool> {
        let mut all = Some(false);
        for outcome in outcomes.reported().filter(|outcome| *outcome != Some(false)) {
            all = outcome;
            if outcome.is_some() == self.lax {
                break;
            }
        }
        all
    }

    fn misfit(self, state: SqlState, what: &str, to: &str) -> Flow {
        if self.skips {
            Ok(())
        } else {
            fail(state, format!("jsonpath {what} can only be applied to {to}"))
        }
    }

    #[recursive::recursive]
    fn walk(self, steps: &[Step], item: &Json, sink: Sink<'_>) -> Flow {
        watchdog::step();
        let Some((step, rest)) = steps.split_first() else { return sink(item) };
        let behind = Self { skips: self.skips || matches!(step, Step::Descendants(..)), ..self };
        let next: Sink<'_> = &mut |item| behind.walk(rest, item, sink);
        let elements = || match item {
            Json::Array(_) => children(item),
            _ => self.lax.then(|| vec![item]),
        };
        let no_array = |what| self.misfit(SqlState::JSON_ARRAY_NOT_FOUND, what, "an array");
        match step {
            Step::Descendants(from, to) => descend(item, 0, (*from, *to), next),
            Step::AnyElement => match elements() {
                Some(all) => all.into_iter().try_for_each(next),
                None => no_array("wildcard array accessor"),
            },
            Step::Elements(places) => match elements() {
                Some(all) => self.at_places(&all, places, next),
                None => no_array("array accessor"),
            },
            Step::Method("size") => match elements() {
                Some(all) => next(&whole(all.len() as i64)),
                None => no_array("item method .size()"),
            },
            Step::Method("type") => {
                let name =
                    if let Json::Moment(moment) = item { moment.type_name() } else { item.kind() };
                next(&Json::String(name.to_owned()))
            }
            step => self.unwrapped(item, &mut |item| self.step_of_one(step, item, next)),
        }
    }

    /// Steps that are taken for each element of an array.
    fn step_of_one(self, step: &Step, item: &Json, next: Sink<'_>) -> Flow {
        match (step, item) {
            (Step::Key(key), Json::Object(_)) => match member(item, key) {
                Some(value) => next(value),
                None if self.skips => Ok(()),
                None => fail(
                    SqlState::JSON_MEMBER_NOT_FOUND,
                    format!("JSON object does not contain key \"{key}\""),
                ),
            },
            (Step::Key(_), _) => {
                self.misfit(SqlState::JSON_MEMBER_NOT_FOUND, "member accessor", "an object")
            }
            (Step::AnyKey, Json::Object(members)) => {
                members.iter().try_for_each(|(_, node)| next(&node.value))
            }
            (Step::Filter(condition), _) => {
                match (Scope { current: item, ..self }).test(condition)? {
                    Some(true) => next(item),
                    _ => Ok(()),
                }
            }
            (Step::Method("keyvalue"), Json::Object(members)) => {
                let offset =
                    self.offsets.get_or_init(|| of_objects(self.root)).get(&from_ref(item));
                let id = whole(offset.map_or(OTHER_OBJECT_ID, |offset| *offset as i64));
                members.iter().try_for_each(|(key, node)| {
                    let pair = [
                        ("id", id.clone()),
                        ("key", Json::String(key.clone())),
                        ("value", node.value.clone()),
                    ];
                    next(&Json::Object(
                        pair.map(|(name, value)| (name.into(), value.into())).into(),
                    ))
                })
            }
            (Step::Method("keyvalue"), _) => Self { skips: false, ..self }.misfit(
                SqlState::JSON_OBJECT_NOT_FOUND,
                "item method .keyvalue()",
                "an object",
            ),
            (Step::Datetime(template), Json::String(text)) => {
                next(&Json::Moment(Moment::parse(text, template.as_deref())?))
            }
            (Step::Datetime(_), _) => fail(
                SqlState::INVALID_JSON_DATETIME_ARGUMENT,
                "jsonpath item method .datetime() can only be applied to a string",
            ),
            (Step::Method(name), _) => next(&Json::Number(of_number(name, item)?)),
            _ => self.misfit(
                SqlState::JSON_OBJECT_NOT_FOUND,
                "wildcard member accessor",
                "an object",
            ),
        }
    }

    fn at_places(self, all: &[&Json], places: &[(Expr, Option<Expr>)], next: Sink<'_>) -> Flow {
        let last = all.len() as i64 - 1;
        let wrong = |why: &str| {
            SqlError::new(
                SqlState::INVALID_JSON_SUBSCRIPT,
                format!("jsonpath array subscript is {why}"),
            )
        };
        let place = |expr| -> Result<i64, Stop> {
            let [Json::Number(ref number)] = (Self { last, ..self }).operands(expr)?[..] else {
                return Err(wrong("not a single numeric value").into());
            };
            let small = number.trunc(0)?.to_i64()?.filter(|n| i32::try_from(*n).is_ok());
            Ok(small.ok_or_else(|| wrong("out of integer range"))?)
        };
        for (from, to) in places {
            let from = place(from)?;
            let to = to.as_ref().map_or(Ok(from), place)?;
            if !self.skips && (from < 0 || from > to || to > last) {
                return Err(wrong("out of bounds").into());
            }
            (from.max(0)..=to.min(last)).try_for_each(|at| next(all[at as usize]))?;
        }
        Ok(())
    }
}

#[recursive::recursive]
fn descend(item: &Json, level: u32, (from, to): (u32, u32), next: Sink<'_>) -> Flow {
    let below = children(item);
    if level >= from || level > 0 && from == LAST_LEVEL && to == LAST_LEVEL && below.is_none() {
        next(item)?;
    }
    let mut below = below.into_iter().flatten().filter(|_| level < to);
    below.try_for_each(|child| descend(child, level + 1, (from, to), next))
}

fn of_number(method: &str, item: &Json) -> SqlResult<Numeric> {
    let float = |text: &str| text.trim().parse::<f64>().ok().filter(|float| float.is_finite());
    let number = match item {
        Json::Number(number) => number.clone(),
        Json::String(text)
            if method == "double"
                && let Some(float) = float(text) =>
        {
            Numeric::of_f64(float, 15)?
        }
        _ => {
            let message =
                format!("jsonpath item method .{method}() can only be applied to a numeric value");
            return Err(SqlError::new(SqlState::NON_NUMERIC_JSON_ITEM, message));
        }
    };
    match method {
        "ceiling" | "floor" => number.whole(method == "ceiling"),
        "abs" if number.sign() == Some(-1) => Ok(number.neg()),
        "double"
            if matches!(item, Json::Number(_))
                && float(&item.text())
                    .is_none_or(|near| near == 0.0 && number.sign() != Some(0)) =>
        {
            let message = "numeric argument of jsonpath item method .double() is out of range \
                for type double precision";
            Err(SqlError::new(SqlState::NON_NUMERIC_JSON_ITEM, message))
        }
        _ => Ok(number),
    }
}

fn compare(a: &Json, op: &str, b: &Json, uses_zone: bool) -> SqlResult<Option<bool>> {
    let order = match (a, b) {
        (Json::String(a), Json::String(b)) if op == "starts with" => {
            return Ok(Some(a.starts_with(b)));
        }
        _ if op == "starts with" => None,
        (Json::Null, Json::Null) => Some(std::cmp::Ordering::Equal),
        (Json::Null, _) | (_, Json::Null) => return Ok(Some(op == "!=")),
        (Json::Bool(a), Json::Bool(b)) => Some(a.cmp(b)),
        (Json::Number(a), Json::Number(b)) => Some(a.compare(b)),
        (Json::String(a), Json::String(b)) => Some(a.cmp(b)),
        (Json::Moment(a), Json::Moment(b)) => a.compare(*b, uses_zone)?,
        _ => None,
    };
    Ok(order.map(|order| match op {
        "==" => order.is_eq(),
        "!=" => order.is_ne(),
        "<" => order.is_lt(),
        "<=" => order.is_le(),
        ">" => order.is_gt(),
        _ => order.is_ge(),
    }))
}
