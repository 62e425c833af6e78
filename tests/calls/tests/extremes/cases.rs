//! What is called, and with which values.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_calls::{Form, ORDINARY, Values, aggregates, forms, types};
use quorate_functions::call::Call;
use quorate_functions::registry::Code;
use quorate_functions::terms::Scheme;
use quorate_functions::{REGISTRY, aggregates, cast};
use quorate_types::binary::{from_binary, to_binary};
use quorate_types::error::{SqlResult, SqlState};
use quorate_types::keyenc::{self, Datum};
use quorate_types::text::{from_text, to_text};
use quorate_types::watchdog::Reported as _;
use quorate_types::{PgType, hash, order, watchdog};

use crate::{Clock, Scale};

static EXTREME: LazyLock<Values> = LazyLock::new(|| Values::parse(include_str!("values.txt")));

/// How long an input function may take at least, before a smaller value is tried.
const MAKING_TIME: Duration = Duration::from_millis(30);
/// So many rows of a set are read.
const ROWS_MAX: usize = 100;
/// Longer binary values are only read as they are.
const CHANGED_BYTES_MAX: usize = 100;
/// What is put into each place of the others.
const BINARY_NUMBERS: [u32; 5] = [0x7FFF_FFFF, 0x8000_0000, u32::MAX, 0x7FFF_7FFF, 50_000_000];

/// What is done with the arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Call,
    Aggregate,
    /// Converts the argument to the type of the result.
    Cast,
    /// Reads a text as the type of the result.
    Input,
    /// Reads the binary form of the argument, as it is and with extreme numbers in it.
    Receive,
    /// Computes all that sending, sorting, grouping and indexing need of the argument.
    Use,
}

/// A piece of code that takes values.
#[derive(Debug)]
pub struct Subject {
    pub action: Action,
    pub form: Form,
    /// The arguments that take extreme values: those that no other form of the function has.
    varied: Vec<usize>,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.action {
            Action::Call | Action::Aggregate => self.form.fmt(f),
            _ => write!(f, "{} {}", self.form, self.form.ret),
        }
    }
}

pub fn subjects() -> Vec<Subject> {
    let has_code = |form: &Form| matches!(form.function().code, Code::Row(_) | Code::Set(_));
    let calls = forms().into_iter().filter(has_code).map(|form| (Action::Call, form));
    let mut covered = BTreeSet::new();
    let mut all = Vec::new();
    for (action, form) in
        calls.chain(aggregates().into_iter().map(|form| (Action::Aggregate, form)))
    {
        // The further arguments of a variadic function are like its third.
        let last =
            if form.args.len() > 7 || REGISTRY.overloads(form.name).count() == 0 { 2 } else { 7 };
        let is_new =
            |&place: &usize| covered.insert((form.name, place.min(last), form.args[place]));
        let varied = (0..form.args.len()).filter(is_new).collect();
        all.push(Subject { action, form, varied });
    }
    let mut add = |action, name, from, ret| {
        all.push(Subject { action, form: Form { name, args: vec![from], ret }, varied: vec![0] });
    };
    for &ty in types() {
        add(Action::Input, "input", PgType::Text, ty);
        add(Action::Receive, "receive", ty, ty);
        add(Action::Use, "use", ty, ty);
        let targets = types().iter().filter(|to| cast::allowed(ty, **to).is_some());
        targets.for_each(|to| add(Action::Cast, "cast", ty, *to));
    }
    all
}

impl Subject {
    pub fn assert_has_values(&self) {
        for (place, ty) in self.form.args.iter().enumerate() {
            let values = ORDINARY.of_argument(&self.form, place);
            assert!(!values.is_empty(), "ordinary.txt has no {ty} for {self}");
            values
                .iter()
                .for_each(|value| assert!(from_text(value, *ty).is_ok(), "{value} is no {ty}"));
        }
    }

    /// Lists of arguments. The first has ordinary values. In the others, each argument takes each
    /// extreme value, beside ordinary ones, beside large ones, and beside its like.
    pub fn arguments(&self) -> Vec<Vec<&'static str>> {
        let form = &self.form;
        let places = 0..form.args.len();
        let ordinary = |place: usize, number: usize| {
            let values = ORDINARY.of_argument(form, place);
            values[number % values.len()]
        };
        let extremes = |place: usize| match self.action {
            Action::Input => [EXTREME.of_type(form.ret), EXTREME.of_type(PgType::Text)].concat(),
            _ => EXTREME.of_type(form.args[place]).to_vec(),
        };
        let words = places.clone().filter_map(|place| ORDINARY.words(form, place));
        let variants = words.map(<[_]>::len).max().unwrap_or(0).max(2);
        let mut lists = vec![Vec::from_iter(places.clone().map(|place| ordinary(place, 0)))];
        for (varied, value) in self
            .varied
            .iter()
            .flat_map(|&at| extremes(at).into_iter().map(move |value| (at, value)))
        {
            let beside = |other: &dyn Fn(usize) -> &'static str| {
                Vec::from_iter(
                    places.clone().map(|at| if at == varied { value } else { other(at) }),
                )
            };
            let large = |at: usize, number| match ORDINARY.words(form, at) {
                Some(_) => ordinary(at, number),
                None => extremes(at).first().copied().unwrap_or_else(|| ordinary(at, 0)),
            };
            for number in 0..variants {
                lists.push(beside(&|at| ordinary(at, number)));
                lists.push(beside(&|at| large(at, number)));
            }
            let is_like = |at: usize| form.args[at] == form.args[varied];
            lists.push(beside(&|at| if is_like(at) { value } else { ordinary(at, 0) }));
            for second in places.clone().filter(|_| form.args.len() > 2) {
                lists.push(beside(&|at| {
                    if at == second { large(at, 0) } else { ordinary(at, 0) }
                }));
            }
        }
        let mut seen = BTreeSet::new();
        lists.retain(|list| seen.insert(list.clone()));
        lists
    }

    pub fn run(&self, args: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
        let Form { name, args: types, ret } = &self.form;
        let call = Call { name, types, ret: *ret };
        match (self.action, args.first()) {
            (Action::Aggregate, _) => {
                let mut accumulator = aggregates::accumulator(name, types, *ret);
                for _ in 0..2 {
                    accumulator.add(args)?;
                    watchdog::step();
                }
                accumulator.result()
            }
            (Action::Cast, Some(value)) => cast::convert(value, types[0], *ret, true),
            (Action::Input, Some(text)) => from_text(cast::string(text)?, *ret),
            (Action::Receive, Some(value)) => receive(value, *ret),
            (Action::Use, Some(value)) => use_value(value, *ret).map(|()| Datum::Null),
            _ => match &self.form.function().code {
                Code::Row(code) => code(&call, args),
                Code::Set(code) => {
                    code(&call, args)?.take(ROWS_MAX).reported().try_fold(Datum::Null, |_, row| row)
                }
                _ => Ok(Datum::Null),
            },
        }
    }
}

fn receive(value: &Datum<'_>, ty: PgType) -> SqlResult<Datum<'static>> {
    let mut bytes = to_binary(value, ty)?.unwrap_or_default();
    watchdog::step();
    let places = if bytes.len() <= CHANGED_BYTES_MAX { bytes.len().saturating_sub(3) } else { 0 };
    for place in 0..places {
        for number in BINARY_NUMBERS {
            let mut swapped = number.to_be_bytes();
            bytes[place..place + 4].swap_with_slice(&mut swapped);
            if let Ok(received) = from_binary(&bytes, ty) {
                use_value(&received, ty)?;
            }
            bytes[place..place + 4].swap_with_slice(&mut swapped);
        }
    }
    from_binary(&bytes, ty)
}

/// Writes a value in both formats, which fails if its bytes are damaged.
pub fn read_back(value: &Datum<'_>, ty: PgType) -> SqlResult<()> {
    to_text(value, ty)?;
    to_binary(value, ty).map(drop)
}

fn use_value(value: &Datum<'_>, ty: PgType) -> SqlResult<()> {
    read_back(value, ty)?;
    if keyenc::can_be_key(ty) {
        keyenc::encode(value, ty, &mut Vec::new())?;
        order::append_key(value, ty, &mut Vec::new())?;
    }
    if hash::check(ty).is_ok() {
        hash::of_value(value, ty, 0)?;
    }
    for class in [None, Some("gin_trgm_ops"), Some("jsonb_path_ops")] {
        Scheme::of(ty, class).map(|scheme| scheme.terms(value, ty)).transpose()?;
    }
    Ok(())
}

/// The text of a value whose parts in `⟨⟩` are repeated so many times.
fn expanded(pattern: &str, times: usize) -> String {
    let parts = pattern.split(['⟨', '⟩']).enumerate();
    let repeated = |(place, part): (usize, &str)| match place % 2 {
        0 => part.to_owned(),
        _ if part.contains('№') => {
            (1..=times).map(|n| part.replace('№', &n.to_string())).collect()
        }
        _ => part.repeat(times),
    };
    parts.map(repeated).collect()
}

/// The values that were made so far.
#[derive(Default)]
pub struct Maker(HashMap<(&'static str, PgType, usize), Option<Rc<Datum<'static>>>>);

impl Maker {
    /// A value of about so many bytes, or the largest that its type accepts.
    pub fn make(
        &mut self,
        pattern: &'static str,
        ty: PgType,
        scale: &Scale,
    ) -> Option<Rc<Datum<'static>>> {
        let bytes = scale.bytes;
        let make = || {
            let unit_bytes = expanded(pattern, 1).len() - expanded(pattern, 0).len();
            let most = bytes.checked_div(unit_bytes).unwrap_or(1);
            let mut times = most;
            while times > 0 {
                let text = expanded(pattern, times);
                // A fault of the input function is reported by its own case.
                match Clock::new(scale.timeout * 2 + MAKING_TIME).watch(|| from_text(&text, ty)) {
                    Ok(value) if value.length() <= 8 * bytes || times == 1 => {
                        return Some(Rc::new(value));
                    }
                    Err(error) if error.sqlstate != SqlState::QUERY_CANCELED => {
                        times = times * 3 / 4
                    }
                    _ => times = times.div_ceil(8).min(times - 1),
                }
            }
            None
        };
        self.0.entry((pattern, ty, bytes)).or_insert_with(make).clone()
    }
}
