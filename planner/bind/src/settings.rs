//! The settings on which the value of an expression depends.
//!
//! Every writer must compute an index or a generated column alike. Such an expression is evaluated
//! with the settings of its definition, which SQL text states as
//! `with_settings(expression, 'TimeZone=Asia/Tokyo')`. Settings that it does not name have their
//! built-in defaults.

use std::cell::Cell;
use std::collections::BTreeSet;

pub use quorate_catalog::expressions::WITH_SETTINGS;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::with_settings_parts;
use quorate_catalog::routines;
use quorate_functions::registry::{Function, Reads, Volatility};
use quorate_functions::session::SessionValue;
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::fulltext::config::Config;
use quorate_types::simple::range::Subtype;
use quorate_types::style::{DateStyle, IntervalStyle};
use quorate_types::zone::Zone;
use quorate_types::{FormatSettings, PgType, RowType, Simple};
use sqlparser::ast;

use crate::tree::{Expr, Kind, Op, Rel};

/// A setting that can change the result of a function or a cast.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the variants are the settings of the same names")]
pub enum Setting {
    TimeZone,
    DateStyle,
    IntervalStyle,
    TextSearchConfig,
    SimilarityThresholds,
    ExtraFloatDigits,
    ByteaOutput,
}

/// The names of [`FormatSettings::similarities`].
const THRESHOLDS: [&str; 3] = [
    "pg_trgm.similarity_threshold",
    "pg_trgm.word_similarity_threshold",
    "pg_trgm.strict_word_similarity_threshold",
];

/// A set of settings.
pub type Settings = BTreeSet<Setting>;

impl Setting {
    const ALL: [Self; 7] = [
        Self::TimeZone,
        Self::DateStyle,
        Self::IntervalStyle,
        Self::TextSearchConfig,
        Self::SimilarityThresholds,
        Self::ExtraFloatDigits,
        Self::ByteaOutput,
    ];

    /// The setting that `SET` changes under a name.
    fn named(name: &str) -> Option<Self> {
        Some(match name.to_ascii_lowercase().as_str() {
            "timezone" => Self::TimeZone,
            "datestyle" => Self::DateStyle,
            "intervalstyle" => Self::IntervalStyle,
            "default_text_search_config" => Self::TextSearchConfig,
            "extra_float_digits" => Self::ExtraFloatDigits,
            "bytea_output" => Self::ByteaOutput,
            other if THRESHOLDS.contains(&other) => Self::SimilarityThresholds,
            _ => return None,
        })
    }

    /// Whether a definition records the session's value. PostgreSQL counts the text of a float or a
    /// `bytea` as immutable, so that is always the default one.
    pub fn is_recorded(self) -> bool {
        !matches!(self, Self::ExtraFloatDigits | Self::ByteaOutput)
    }

    /// The setting as `name=value`.
    pub fn shown(self, style: &FormatSettings) -> String {
        match self {
            Self::TimeZone => format!("TimeZone={}", style.zone.name()),
            Self::DateStyle => format!("DateStyle={}", style.dates.shown()),
            Self::IntervalStyle => format!("IntervalStyle={}", style.intervals.name()),
            Self::TextSearchConfig => format!("default_text_search_config={}", style.words.name()),
            Self::SimilarityThresholds => {
                let thresholds = style.similarities.map(|n| (f64::from(n) / 1e6).to_string());
                format!("pg_trgm.thresholds={}", thresholds.join(","))
            }
            Self::ExtraFloatDigits => format!("extra_float_digits={}", style.float_digits),
            Self::ByteaOutput => {
                format!("bytea_output={}", if style.escapes_bytea { "escape" } else { "hex" })
            }
        }
    }
}

/// Applies a recorded setting, written as [`Setting::shown`] writes it.
///
/// # Errors
/// `22023`
pub fn assign(style: &mut FormatSettings, assignment: &str) -> SqlResult<()> {
    let mut assigned = || {
        let (name, value) = assignment.split_once('=')?;
        match name.to_lowercase().as_str() {
            "timezone" => style.zone = Zone::of_setting(value)?,
            "datestyle" => style.dates = DateStyle::default().changed_by(value).ok()?,
            "intervalstyle" => style.intervals = IntervalStyle::named(value)?,
            "default_text_search_config" => style.words = Config::named(value)?,
            "pg_trgm.thresholds" => {
                let millionths =
                    |text: &str| Some((text.parse::<f64>().ok()? * 1e6).round() as u32);
                let all: Vec<u32> = value.split(',').map(millionths).collect::<Option<_>>()?;
                style.similarities = all.try_into().ok()?;
            }
            _ => return None,
        }
        Some(())
    };
    assigned().ok_or_else(|| {
        let message = format!("invalid setting in {WITH_SETTINGS}: \"{assignment}\"");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })
}

/// Applies a routine's `SET` clause for one of the settings that [`assign`] does not know.
pub fn assign_unrecorded(style: &mut FormatSettings, name: &str, value: &str) {
    let name = name.to_ascii_lowercase();
    let threshold = THRESHOLDS.iter().position(|known| *known == name);
    match (name.as_str(), threshold, value.trim().parse::<f64>()) {
        ("bytea_output", ..) => style.escapes_bytea = value.eq_ignore_ascii_case("escape"),
        ("xmloption", ..) => style.reads_xml_documents = value.eq_ignore_ascii_case("document"),
        ("extra_float_digits", _, Ok(digits)) => {
            style.float_digits = digits.round_ties_even().min(1.0) as i8;
        }
        (_, Some(place), Ok(share)) => style.similarities[place] = (share * 1e6).round() as u32,
        _ => {}
    }
}

/// The expression within a [`WITH_SETTINGS`], and the settings that it states.
///
/// # Errors
/// `22023` for an unknown setting or value.
pub(crate) fn split(expr: &ast::Expr) -> SqlResult<(&ast::Expr, Option<FormatSettings>)> {
    let Some((inner, assignments)) = with_settings_parts(expr) else { return Ok((expr, None)) };
    let mut style = FormatSettings::default();
    assignments.into_iter().try_for_each(|assignment| assign(&mut style, assignment))?;
    Ok((inner, Some(style)))
}

/// The settings that decide how a text is read as a value of a type.
pub(crate) fn of_input(ty: PgType) -> Settings {
    let mut all: Settings = of_text(ty).into_iter().filter(|read| read.is_recorded()).collect();
    all.extend(is_zoned(ty).then_some(Setting::TimeZone));
    all
}

/// The settings that the text of a type's values depends on.
fn of_text(ty: PgType) -> Settings {
    let ty = element_of(ty).unwrap_or(ty).plain();
    if let Some(row) = RowType::in_type(ty) {
        return row.types().flat_map(of_text).collect();
    }
    match ty {
        PgType::TimestampTz => [Setting::TimeZone, Setting::DateStyle].into(),
        PgType::Date | PgType::Timestamp => [Setting::DateStyle].into(),
        PgType::Interval => [Setting::IntervalStyle].into(),
        PgType::Float4
        | PgType::Float8
        | PgType::Simple(Simple::Figure(_) | Simple::Cube | Simple::Earth) => {
            [Setting::ExtraFloatDigits].into()
        }
        PgType::Bytea => [Setting::ByteaOutput].into(),
        PgType::Simple(Simple::Range(of) | Simple::Multirange(of)) => of_text(Subtype::ty(of)),
        _ => Settings::new(),
    }
}

/// The settings that a type's values depend on in JSON, where dates are always in ISO style.
fn of_json(ty: PgType) -> Settings {
    let ty = element_of(ty).unwrap_or(ty).plain();
    match ty {
        _ if let Some(row) = RowType::in_type(ty) => row.types().flat_map(of_json).collect(),
        PgType::TimestampTz => [Setting::TimeZone].into(),
        PgType::Date | PgType::Timestamp => Settings::new(),
        _ => of_text(ty),
    }
}

fn is_zoned(ty: PgType) -> bool {
    let ty = element_of(ty).unwrap_or(ty).plain();
    matches!(ty, PgType::TimestampTz | PgType::Simple(Simple::TimeTz))
        || RowType::in_type(ty).is_some_and(|row| row.types().any(is_zoned))
}

fn of_cast(from: PgType, to: PgType) -> Settings {
    let is_text = |ty: PgType| quorate_functions::cast::is_text(element_of(ty).unwrap_or(ty));
    let base = |ty: PgType| element_of(ty).unwrap_or(ty).plain();
    let mut all = match (is_text(from), is_text(to)) {
        (false, true) => return of_text(from),
        (true, false) => of_input(to),
        _ => Settings::new(),
    };
    let drops_offset = base(from) == PgType::Simple(Simple::TimeTz);
    if (is_zoned(from) || is_zoned(to)) && base(from) != base(to) && !drops_offset {
        all.insert(Setting::TimeZone);
    }
    all
}

/// The settings by which a function makes text or JSON of its arguments.
fn of_output(is_stable: bool, args: &[Expr], result: PgType) -> Settings {
    let types = args.iter().map(|arg| arg.ty);
    if matches!(result, PgType::Json | PgType::Jsonb) {
        types.flat_map(of_json).collect()
    } else if quorate_functions::cast::is_text(result) || result == PgType::Simple(Simple::Xml) {
        types.flat_map(of_text).filter(|read| is_stable || !read.is_recorded()).collect()
    } else {
        Settings::new()
    }
}

fn of_call(function: &Function, args: &[Expr], result: PgType) -> Settings {
    let is_stable = function.volatility == Volatility::Stable;
    let zone_if = |condition: bool| {
        let has_zone = condition && (is_zoned(result) || args.iter().any(|arg| is_zoned(arg.ty)));
        Settings::from_iter(has_zone.then_some(Setting::TimeZone))
    };
    match function.reads {
        Reads::ByTypes => {
            of_output(is_stable, args, result).into_iter().chain(zone_if(is_stable)).collect()
        }
        Reads::Cast => of_cast(args[0].ty, result),
        Reads::Nothing => Settings::new(),
        Reads::Zone => [Setting::TimeZone].into(),
        Reads::ZoneIfZoned => zone_if(true),
        Reads::ZoneIfMixed => zone_if(!args.iter().all(|arg| is_zoned(arg.ty))),
        Reads::ZoneUnlessEpoch => {
            zone_if(args.first().is_none_or(|unit| unit.as_arg().text() != Some("epoch")))
        }
        Reads::SearchConfig => [Setting::TextSearchConfig].into(),
        Reads::Thresholds => [Setting::SimilarityThresholds].into(),
    }
}

/// The settings on which the value of an expression may depend.
#[recursive::recursive]
pub fn read_by(expr: &Expr) -> Settings {
    let mut all = match &expr.kind {
        Kind::Settings(_) => return Settings::new(),
        Kind::Cast { .. } => of_cast(expr.args[0].ty, expr.ty),
        Kind::Call(function) | Kind::Variadic(function) => of_call(function.0, &expr.args, expr.ty),
        _ => Settings::new(),
    };
    all.extend(expr.args.iter().flat_map(read_by));
    all
}

/// The settings that the stored text of an expression states.
pub(crate) fn recorded(expr: &Expr, role: &Role, style: &FormatSettings) -> Settings {
    let mut all = read_by(expr);
    if matches!(role, Role::Expiry) {
        // Unlike an index, it may read the local time, also in a routine.
        let is_stable = expr.volatility() != routines::Volatility::Immutable;
        all.extend(is_stable.then_some(Setting::TimeZone));
        // A node of format 45 can run only an expiry that states no setting.
        all.retain(|setting| setting.shown(style) != setting.shown(&FormatSettings::default()));
    }
    all.retain(|setting| setting.is_recorded());
    all
}

/// Whether a value is the start of the transaction as the clocks of the session's zone show it.
pub fn is_local_time(value: SessionValue) -> bool {
    use SessionValue::{CurrentDate, CurrentTime, LocalTime, LocalTimestamp};
    matches!(value, CurrentDate | CurrentTime | LocalTime | LocalTimestamp)
}

/// The settings on which a statement, an expression or a row depends.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadSettings(u8);

thread_local! {
    static NOTED: Cell<ReadSettings> = const { Cell::new(ReadSettings(0)) };
}

impl ReadSettings {
    /// The setting of this name, if it is a part of the style.
    pub fn named(name: &str) -> Self {
        Self(Setting::named(name).map_or(0, |setting| 1 << (setting as u8)))
    }

    /// These and the others.
    #[must_use]
    pub fn with(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// These without the others.
    #[must_use]
    pub fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    /// Tells the innermost [`Self::noted_by`] that its work depends on these.
    #[inline]
    pub fn note(self) {
        if !self.is_empty() {
            NOTED.set(NOTED.get().with(self));
        }
    }

    /// Runs `work`, and takes the settings that it has noted. Only a call shows which settings a
    /// routine reads.
    pub fn noted_by<T>(work: impl FnOnce() -> T) -> (T, Self) {
        let outer = NOTED.take();
        let done = work();
        (done, NOTED.replace(outer))
    }

    /// Whether the statement depends on none.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// One of them that has different values in two styles.
    pub fn changed(self, old: &FormatSettings, new: &FormatSettings) -> Option<Setting> {
        let mut read = Setting::ALL.into_iter().filter(|one| self.0 & (1 << (*one as u8)) != 0);
        read.find(|one| old != new && one.shown(old) != one.shown(new))
    }

    fn add(&mut self, settings: Settings) {
        for setting in settings {
            self.0 |= 1 << (setting as u8);
        }
    }

    /// Adds those of an expression and its subqueries.
    pub fn add_expr(&mut self, expr: &Expr) {
        self.add(read_by(expr));
        self.add_inputs(expr);
    }

    #[recursive::recursive]
    fn add_inputs(&mut self, expr: &Expr) {
        match &expr.kind {
            Kind::Session(value) if is_local_time(*value) => self.add([Setting::TimeZone].into()),
            Kind::Subquery(subquery) => {
                self.add_rel(&subquery.rel);
                self.add_expr(&subquery.value);
            }
            _ => {}
        }
        expr.args.iter().for_each(|arg| self.add_inputs(arg));
    }

    /// Adds those of a relation.
    pub fn add_rel(&mut self, rel: &Rel) {
        rel.visit(&mut |op| self.add_op(op));
    }

    /// Adds those that decide whether a relation has another row after its first.
    #[recursive::recursive]
    pub fn add_conditions(&mut self, rel: &Rel) {
        match rel.op {
            Op::Aggregate { .. } | Op::Sort(_) => {}
            Op::Filter(_) | Op::Join(..) => self.add_rel(rel),
            _ => rel.inputs.iter().for_each(|input| self.add_conditions(input)),
        }
    }

    fn add_op(&mut self, op: &Op) {
        op.exprs().into_iter().for_each(|expr| self.add_expr(expr));
        match op {
            Op::Aggregate { calls, .. } => {
                for (_, call) in calls {
                    self.add(of_output(false, &call.args, call.ty));
                }
            }
            Op::Window(_, calls) => {
                for (_, call) in calls {
                    self.add(of_output(false, &call.args, call.ty));
                }
            }
            Op::Sets(calls, _) => {
                for call in calls {
                    let Some(function) = call.function else { continue };
                    self.add(of_call(function.0, &call.args, PgType::Unknown));
                }
            }
            _ => {}
        }
    }
}

/// An expression that has the same value in every session: the one that it has with `style`.
pub fn fixed(expr: Expr, style: FormatSettings) -> Expr {
    match read_by(&expr).is_empty() {
        true => expr,
        false => Expr::new(Kind::Settings(Box::new(style)), expr.ty, vec![expr]),
    }
}

/// A stored expression as a session with `style` would write it. If the settings differ, the result
/// equals no expression of a query.
pub fn as_seen_with(mut expr: Expr, style: &FormatSettings) -> Expr {
    let Kind::Settings(stored) = &expr.kind else { return expr };
    let agrees =
        read_by(&expr.args[0]).iter().all(|setting| setting.shown(stored) == setting.shown(style));
    if agrees { expr.args.remove(0) } else { expr }
}
