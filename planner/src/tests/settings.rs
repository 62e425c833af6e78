//! An expression means the same wherever it runs, also under settings that are not the defaults.

use futures::executor::block_on;
use quorate_bind::settings::{Setting, read_by};
use quorate_bind::tree::{Expr, Function, Kind};
use quorate_calls::{Form, ORDINARY, forms, types};
use quorate_functions::cast;
use quorate_functions::registry::Code;
use quorate_rows::{Formula, Placement};
use quorate_types::error::SqlState;
use quorate_types::fulltext::config::Config;
use quorate_types::keyenc::can_be_key;
use quorate_types::style::{self, DateStyle, IntervalStyle};
use quorate_types::text::from_text;
use quorate_types::{FormatSettings, PgType, Simple, Zone};

use crate::testing::MemDb;

const SETTINGS: [Setting; 7] = [
    Setting::TimeZone,
    Setting::DateStyle,
    Setting::IntervalStyle,
    Setting::TextSearchConfig,
    Setting::SimilarityThresholds,
    Setting::ExtraFloatDigits,
    Setting::ByteaOutput,
];

const ROWS: usize = 12;

fn changed(mut style: FormatSettings, setting: Setting) -> FormatSettings {
    match setting {
        Setting::TimeZone => style.zone = Zone::named("America/New_York").unwrap(),
        Setting::DateStyle => style.dates = DateStyle::default().changed_by("German").unwrap(),
        Setting::IntervalStyle => style.intervals = IntervalStyle::SqlStandard,
        Setting::TextSearchConfig => style.words = Config::named("simple").unwrap(),
        Setting::SimilarityThresholds => style.similarities = [0; 3],
        Setting::ExtraFloatDigits => style.float_digits = -12,
        Setting::ByteaOutput => style.escapes_bytea = true,
    }
    style
}

fn computed_forms() -> impl Iterator<Item = Form> {
    forms().into_iter().filter(|form| {
        let function = form.function();
        matches!(function.code, Code::Row(_)) && !function.is_evaluated_each_time()
    })
}

/// Every call and cast, with constant arguments.
fn expressions() -> Vec<(String, Expr)> {
    let constant = |text: &str, ty| Expr::constant(from_text(text, ty).unwrap(), ty);
    let mut all = Vec::new();
    for form in computed_forms() {
        for texts in ORDINARY.combinations(&form, 4 * ROWS) {
            let args = texts.iter().zip(&form.args).map(|(text, ty)| constant(text, *ty));
            let call = Expr::new(Kind::Call(Function(form.function())), form.ret, args.collect());
            all.push((form.to_string(), call));
        }
    }
    for (&from, &to) in types().iter().flat_map(|from| types().iter().map(move |to| (from, to))) {
        // A text is read as the values of the other type.
        let samples = if from == PgType::Text { to } else { from };
        for text in ORDINARY.of_type(samples).iter().filter(|_| cast::allowed(from, to).is_some()) {
            let cast = Expr::new(Kind::Cast { is_explicit: true }, to, vec![constant(text, from)]);
            all.push((format!("{from}::{to}"), cast));
        }
    }
    all
}

/// Scan filters and indexes rely on [`read_by`].
#[test]
fn a_result_depends_on_no_setting_but_those_that_are_known() {
    let mut unknown = std::collections::BTreeSet::new();
    for (name, expr) in expressions() {
        let result = |style| {
            let value = || Formula::new(&expr, 0).and_then(|mut of| of.value().cloned());
            style::fixed(style, value).map(|value| format!("{value:?}")).map_err(|e| e.sqlstate)
        };
        let usual = result(FormatSettings::default());
        let known = read_by(&expr);
        for setting in SETTINGS.into_iter().filter(|setting| !known.contains(setting)) {
            if result(changed(FormatSettings::default(), setting)) != usual {
                unknown.insert(format!("{name} reads {setting:?}"));
            }
        }
    }
    assert!(unknown.is_empty(), "{unknown:#?}");
}

type Rows = Result<Vec<Vec<Option<String>>>, SqlState>;

fn rows(db: &MemDb, sql: &str) -> Rows {
    block_on(db.run(sql)).map(|answer| answer.rows).map_err(|error| error.sqlstate)
}

fn literal(text: &str, ty: PgType) -> String {
    format!("$${text}$$::{ty}")
}

/// A table with two columns of each type, in which each value meets several others.
fn filled(placement: Placement, stored: &[PgType]) -> MemDb {
    let mut db = MemDb::placing(placement);
    let columns = stored.iter().enumerate().map(|(at, ty)| format!(", c{at}_0 {ty}, c{at}_1 {ty}"));
    let create = format!("CREATE TABLE t (id int PRIMARY KEY{})", String::from_iter(columns));
    block_on(db.run(&create)).expect(&create);
    for row in 0..ROWS {
        let values = stored.iter().flat_map(|ty| {
            let texts = ORDINARY.of_type(*ty);
            [row, row / 2].map(|at| format!(", {}", literal(texts[at % texts.len()], *ty)))
        });
        let insert = format!("INSERT INTO t VALUES ({row}{})", String::from_iter(values));
        block_on(db.run(&insert)).expect(&insert);
    }
    db.settings.style = SETTINGS.into_iter().fold(FormatSettings::default(), changed);
    db
}

#[test]
fn each_function_gives_one_answer_in_both_executors_and_in_a_scan_filter() {
    let is_stored = |ty: &PgType| {
        !ty.is_of_a_user()
            && !matches!(ty, PgType::Simple(Simple::Tid | Simple::Reg(_) | Simple::Collated(_)))
    };
    let stored = Vec::from_iter(types().iter().copied().filter(is_stored));
    let [by_rows, by_batches] = [Placement::Rows, Placement::Batches].map(|of| filled(of, &stored));
    let mut compared = 0;
    let mut different = Vec::new();
    for form in computed_forms() {
        let argument = |(place, ty): (usize, &PgType)| match ORDINARY.words(&form, place) {
            Some(words) => Some(literal(words[0], *ty)),
            None => Some(format!("c{}_{}", stored.iter().position(|of| of == ty)?, place % 2)),
        };
        let args = form.args.iter().enumerate().map(argument).collect::<Option<Vec<_>>>();
        let Some(call) = args.and_then(|args| form.sql(&args)) else { continue };
        // Later rows have values that more functions refuse.
        let select = |count| format!("SELECT {call} FROM t WHERE id < {count} ORDER BY id");
        let answered = |count| Some((count, rows(&by_rows, &select(count)).ok()?));
        let Some((count, expected)) = [ROWS, 2, 1].into_iter().find_map(answered) else { continue };
        let mut queries = vec![(select(count), Ok(expected.clone()))];
        if let Some(Some(first)) =
            expected.first().map(|row| &row[0]).filter(|_| can_be_key(form.ret))
        {
            let first = literal(first, form.ret);
            let filter =
                format!("SELECT id FROM t WHERE id < {count} AND ({call}) = {first} ORDER BY id");
            queries.push((filter.clone(), rows(&by_rows, &filter)));
        }
        for (sql, expected) in queries {
            compared += 1;
            different.extend((rows(&by_batches, &sql) != expected).then_some(sql));
        }
    }
    assert!(different.is_empty(), "{different:#?}");
    assert!(compared > 3_000, "only {compared} queries");
}

#[test]
fn any_number_of_conditions_that_can_fail_filters_a_scan() {
    let db = MemDb::placing(Placement::Batches);
    rows(&db, "CREATE TABLE t (id int PRIMARY KEY, a int)").unwrap();
    rows(&db, "INSERT INTO t SELECT g, g FROM generate_series(1, 50) g").unwrap();
    let conditions = Vec::from_iter((1..=40).map(|n| format!("abs(abs(a - {n})) > 0")));
    let count = rows(&db, &format!("SELECT count(*) FROM t WHERE {}", conditions.join(" AND ")));
    assert_eq!(count, Ok(vec![vec![Some(String::from("10"))]]));
}
