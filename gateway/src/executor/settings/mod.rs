//! Session settings (`SET`, `SHOW`, `RESET`): their values, and how transactions change and undo
//! them. The definitions are in `defs`.

mod begun;
mod cache;
pub(super) mod chosen;
pub(super) mod defs;
mod descriptors;
pub(crate) mod effects;
pub(super) mod in_use;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use cache::CachedSettings;
pub(crate) use cache::{CtidOutput, Logged};
use defs::{Kind, SettingDef, TABLE, TEXT_BYTES_MAX, cannot_be_changed, counted};
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::catalog::names::search_path::SearchPath;
use quorate_planner::catalog::roles::restricted::is_restricted;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::fulltext::config::Config;
use quorate_planner::session::settings::SettingRow;
use quorate_planner::types::locale::Locale;
use quorate_planner::types::style::{DateStyle, IntervalStyle};
use quorate_planner::types::{FormatSettings, Zone};

use super::transaction::on_or_off;

/// The value of a setting of the cluster that is a time. Only `ALTER SYSTEM` changes it.
pub(crate) fn system_duration(catalog: &CatalogSnapshot, name: &str) -> Duration {
    Duration::from_millis(defs::millis(system_text(catalog, name)).unwrap_or(0))
}

/// Whether the rows of any table expire.
pub(crate) fn expires_rows(catalog: &CatalogSnapshot) -> bool {
    system_flag(catalog, defs::EXPIRE_ROWS)
}

/// The value of a setting of the cluster that is on or off.
pub(crate) fn system_flag(catalog: &CatalogSnapshot, name: &str) -> bool {
    let value = system_text(catalog, name);
    find(name).is_some_and(|def| def.check(value, def.default).is_ok_and(|value| value == "on"))
}

/// The value of a setting of the cluster.
pub(crate) fn system_text<'c>(catalog: &'c CatalogSnapshot, name: &str) -> &'c str {
    let set = catalog.access().system.0.get(name).map(String::as_str);
    set.or(find(name).map(|def| def.default)).unwrap_or_default()
}

/// The value of a setting of the cluster that is a count.
pub(crate) fn system_count(catalog: &CatalogSnapshot, name: &str) -> usize {
    let Some(def) = find(name) else { return 0 };
    let set = catalog.access().system.0.get(name).and_then(|set| def.check_for_system(set)?.ok());
    set.as_deref().unwrap_or(def.default).parse().unwrap_or(0)
}

/// The settings that apply to a single transaction.
const PER_TRANSACTION: &[&str] = &[
    "quorate.commit_token",
    "transaction_deferrable",
    "transaction_isolation",
    "transaction_read_only",
];

/// The settings that affect how values are parsed and formatted, and how names are resolved.
const AFFECT_MEANING: &[&str] = &[
    "bytea_output",
    "DateStyle",
    "default_text_search_config",
    "extra_float_digits",
    "pg_trgm.similarity_threshold",
    "pg_trgm.strict_word_similarity_threshold",
    "pg_trgm.word_similarity_threshold",
    "IntervalStyle",
    "search_path",
    "TimeZone",
    "xmloption",
];

/// The most custom settings in a session.
const CUSTOM_MAX: usize = 1_000;

/// The canonical name of a setting.
type Name = Cow<'static, str>;

type Values = BTreeMap<Name, String>;

/// The values that the end of a transaction gives some settings; `None` resets one.
type Restored = BTreeMap<Name, Option<String>>;

/// The settings of one session.
///
/// # Invariants
/// * `values` holds built-in names in the spelling of their definition, and custom names.
/// * `style` and `path` reflect the values; so does `cached`, unless it is empty.
#[derive(Debug, Clone, Default)]
pub struct SessionSettings {
    values: Arc<Values>,
    at_start: Arc<Values>,
    /// The values that a `ROLLBACK` restores: those from before the transaction first set them.
    undo: Arc<Restored>,
    /// The values that a `COMMIT` restores: those that a `SET LOCAL` hides.
    local: Arc<Restored>,
    changed: BTreeSet<Name>,
    /// Custom names such as `app.user`. Once set, they reset to empty instead of becoming unknown.
    custom: Arc<BTreeSet<String>>,
    style: FormatSettings,
    path: SearchPath,
    cached: OnceLock<Arc<CachedSettings>>,
    begun: Option<Arc<begun::Begun>>,
}

/// Settings as they were at a savepoint, shared until they are changed.
#[derive(Debug, Clone)]
pub struct Saved {
    values: Arc<Values>,
    undo: Arc<Restored>,
    local: Arc<Restored>,
}

/// Stores the entry of a setting, or removes it.
fn put<T>(entries: &mut BTreeMap<Name, T>, name: &Name, value: Option<T>) {
    match value {
        Some(value) => entries.insert(name.clone(), value),
        None => entries.remove(name),
    };
}

fn folded(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().map(|b| b.to_ascii_lowercase())
}

/// The definitions by their exact names.
static BY_NAME: LazyLock<HashMap<&'static str, &'static SettingDef>> =
    LazyLock::new(|| TABLE.iter().map(|def| (def.name, def)).collect());

/// Finds a definition by name, case-insensitively.
pub(super) fn find(name: &str) -> Option<&'static SettingDef> {
    if let Some(def) = BY_NAME.get(name) {
        return Some(def);
    }
    let found = TABLE.binary_search_by(|def| folded(def.name).cmp(folded(name)));
    found.ok().map(|at| &TABLE[at])
}

fn unknown(name: &str) -> SqlError {
    let message = format!("unrecognized configuration parameter \"{name}\"");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

/// Whether a name is valid for a custom setting: words separated by dots.
fn is_custom(name: &str) -> bool {
    let word = |word: &str| {
        let mut chars = word.chars();
        chars.next().is_some_and(|c| c.is_alphabetic() || c == '_')
            && chars.all(|c| c.is_alphanumeric() || c == '_' || c == '$')
    };
    name.contains('.') && name.split('.').all(word) && !name.starts_with("quorate.")
}

/// Whether a setting ends with its transaction, and is set by statements of its own.
pub fn is_per_transaction(name: &str) -> bool {
    PER_TRANSACTION.iter().any(|setting| setting.eq_ignore_ascii_case(name))
}

/// The name of a setting as `SHOW` spells it.
///
/// # Errors
/// `42704` for a name that is neither built in nor a valid custom name.
pub fn spelled(name: &str) -> Result<String, SqlError> {
    match find(name) {
        Some(def) => Ok(def.name.to_owned()),
        None if is_custom(name) => Ok(name.to_ascii_lowercase()),
        None => Err(unknown(name)),
    }
}

/// Joins the values of a `SET` into one.
///
/// # Errors
/// `22023` for several values where the setting takes one.
pub fn joined(name: &str, values: &[String]) -> Result<String, SqlError> {
    match (find(name).map(|def| def.kind), values) {
        (Some(Kind::Path), values) => {
            Ok(values.iter().map(|v| quoted(v)).collect::<Vec<_>>().join(", "))
        }
        (_, [one]) => Ok(one.clone()),
        (Some(Kind::DateStyle | Kind::Text), values) => Ok(values.join(", ")),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("SET {name} takes only one argument"),
        )),
    }
}

/// Quotes an identifier if necessary.
fn quoted(name: &str) -> String {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let begins = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_');
    match begins && name.chars().all(plain) {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

impl SessionSettings {
    /// The defaults.
    pub fn new(user: &str, max_clock_offset: Duration) -> Self {
        let max_clock_offset = format!("{}ms", max_clock_offset.as_millis());
        let has_tls = quorate_proto::tls::node_certs().is_some();
        Self {
            at_start: Arc::new(BTreeMap::from([
                (defs::SESSION_USER.into(), user.to_string()),
                ("max_clock_offset".into(), max_clock_offset),
                ("ssl".into(), on_or_off(has_tls).to_owned()),
            ])),
            ..Self::default()
        }
    }

    /// Sets a value from the startup packet, to which `RESET` returns.
    pub fn set_at_start(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        let (name, value) = self.checked(name, value)?;
        if PER_TRANSACTION.contains(&&*name) {
            return Err(SqlError::new(
                SqlState::CANT_CHANGE_RUNTIME_PARAM,
                format!("parameter \"{name}\" cannot be set during connection start"),
            )
            .with_hint("It is of one transaction: set it there."));
        }
        Arc::make_mut(&mut self.at_start).insert(name, value);
        self.cached.take();
        self.update_derived();
        Ok(())
    }

    /// Sets `is_superuser`, which follows the session's role.
    pub fn set_superuser(&mut self, is_superuser: bool) {
        const NAME: &str = "is_superuser";
        let value = on_or_off(is_superuser);
        if self.builtin(NAME) != value {
            Arc::make_mut(&mut self.at_start).insert(NAME.into(), value.to_owned());
            self.changed.insert(NAME.into());
        }
    }

    /// Sets `lc_collate` and `lc_ctype`, which are those of the database.
    pub fn set_locale(&mut self, locale: &Locale) {
        let values = [("lc_collate", &locale.collate), ("lc_ctype", &locale.ctype)];
        Arc::make_mut(&mut self.at_start)
            .extend(values.map(|(name, to)| (name.into(), to.clone())));
    }

    /// Like [`Self::set_at_start`], for a value of `ALTER SYSTEM`.
    pub fn set_for_system(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        let Some((def, value)) =
            find(name).and_then(|def| Some((def, def.check_for_system(value)?)))
        else {
            return self.set_at_start(name, value);
        };
        Arc::make_mut(&mut self.at_start).insert(def.name.into(), value?);
        Ok(())
    }

    /// Whether a setting was set or restored since the last [`Self::take_changes`].
    pub fn has_changed(&self, name: &str) -> bool {
        self.changed.contains(name)
    }

    /// Validates a value. Returns the canonical name and the value's display form.
    fn checked(&mut self, name: &str, value: &str) -> Result<(Name, String), SqlError> {
        if let Some(def) = find(name) {
            return Ok((def.name.into(), def.check(value, &self.value(def))?));
        }
        let is_none = value.trim().is_empty() || value.trim().eq_ignore_ascii_case("none");
        if name.eq_ignore_ascii_case("plpgsql.extra_errors") && !is_none {
            let error = SqlError::unsupported(format_args!("\"{name}\" = \"{value}\""));
            return Err(error.with_hint("Only \"none\" is supported."));
        }
        let custom = self.custom_name(name)?;
        if value.len() > TEXT_BYTES_MAX {
            let message = format!("the value of parameter \"{name}\" is too long");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        Ok((custom, value.to_owned()))
    }

    /// Registers a custom name.
    fn custom_name(&mut self, name: &str) -> Result<Name, SqlError> {
        let name = spelled(name)?;
        if !self.custom.contains(&name) {
            if self.custom.len() >= CUSTOM_MAX {
                let message = format!("a session has at most {CUSTOM_MAX} settings of its own");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            Arc::make_mut(&mut self.custom).insert(name.clone());
        }
        Ok(name.into())
    }

    /// `SHOW name`
    pub fn get(&self, name: &str) -> Result<String, SqlError> {
        if let Some(def) = find(name) {
            return Ok(self.value(def).into_owned());
        }
        let name = name.to_ascii_lowercase();
        match self.own_value(&name) {
            Some(value) => Ok(value.clone()),
            None if self.custom.contains(&name) => Ok(String::new()),
            None => Err(unknown(&name)),
        }
    }

    fn values_mut(&mut self) -> &mut Values {
        self.cached.take();
        Arc::make_mut(&mut self.values)
    }

    /// The parsed settings that every statement reads.
    pub fn cached(&self) -> &CachedSettings {
        self.cached.get_or_init(|| Arc::new(CachedSettings::of(self)))
    }

    pub(crate) fn own_value(&self, name: &str) -> Option<&String> {
        self.values.get(name).or_else(|| self.at_start.get(name))
    }

    fn value(&self, def: &'static SettingDef) -> Cow<'_, str> {
        match (self.own_value(def.name), def.name) {
            (Some(value), defs::ROLE | defs::SESSION_USER) => chosen::name_in(value).into(),
            (Some(value), _) => value.into(),
            (None, "transaction_isolation") => self.builtin("default_transaction_isolation"),
            (None, "transaction_read_only") => self.builtin("default_transaction_read_only"),
            (None, "transaction_deferrable") => self.builtin("default_transaction_deferrable"),
            (None, _) => def.default.into(),
        }
    }

    /// The value of a built-in setting.
    pub(crate) fn builtin(&self, name: &str) -> Cow<'_, str> {
        find(name).map(|def| self.value(def)).unwrap_or_default()
    }

    /// The value of a built-in setting that is a time.
    pub(crate) fn duration(&self, name: &str) -> Duration {
        Duration::from_millis(defs::millis(&self.builtin(name)).unwrap_or(0))
    }

    /// `SHOW ALL`
    pub fn all(&self) -> Vec<(&'static str, String)> {
        TABLE.iter().map(|def| (def.name, self.value(def).into_owned())).collect()
    }

    /// The rows of `pg_settings`.
    pub fn rows(&self) -> Vec<SettingRow> {
        let row = |def: &'static SettingDef| {
            let (setting, unit) = counted(def, &self.value(def));
            SettingRow {
                name: def.name.to_owned(),
                setting,
                unit,
                context: match def.kind {
                    Kind::System(..) => "sighup",
                    kind if kind.is_fixed() => "internal",
                    _ if is_restricted(def.name) => "superuser",
                    _ => "user",
                },
                vartype: def.kind.vartype(),
                boot_val: counted(def, def.default).0,
            }
        };
        TABLE.iter().map(row).collect()
    }

    /// `SET [LOCAL] name = value`; `None` is `DEFAULT`. In a transaction, a rollback undoes it.
    pub fn set(
        &mut self,
        name: &str,
        value: Option<&str>,
        local: bool,
        in_transaction: bool,
    ) -> Result<(), SqlError> {
        let (name, value) = match (value, find(name)) {
            (Some(value), _) => {
                let (name, value) = self.checked(name, value)?;
                (name, Some(value))
            }
            (None, Some(def)) if def.kind.is_fixed() => {
                return Err(cannot_be_changed(def));
            }
            (None, Some(def)) => (def.name.into(), None),
            (None, None) => (self.custom_name(name)?, None),
        };
        if local && !in_transaction {
            return Ok(());
        }
        if name == defs::SESSION_USER {
            self.set(defs::ROLE, Some(defs::NO_ROLE), local, in_transaction)?;
        }
        if in_transaction {
            self.keep_mode(&name);
            let before = self.values.get(&name).cloned();
            Arc::make_mut(&mut self.undo).entry(name.clone()).or_insert_with(|| before.clone());
            let of_transaction = Arc::make_mut(&mut self.local);
            if local {
                of_transaction.entry(name.clone()).or_insert(before);
            } else {
                of_transaction.remove(&name);
            }
        }
        put(self.values_mut(), &name, value);
        if AFFECT_MEANING.contains(&&*name) {
            self.update_derived();
        }
        self.changed.insert(name);
        Ok(())
    }

    /// Keeps the open transaction from following a default of its modes that is about to change.
    fn keep_mode(&mut self, changing: &str) {
        let mode = changing.strip_prefix("default_").filter(|mode| is_per_transaction(mode));
        if let Some(def) = mode.and_then(find).filter(|def| !self.values.contains_key(def.name)) {
            let value = self.value(def).into_owned();
            Arc::make_mut(&mut self.undo).entry(def.name.into()).or_insert(None);
            self.values_mut().insert(def.name.into(), value);
        }
    }

    /// The name of the setting if it has no effect and differs from its default, for a notice.
    pub fn inert_name(&self, name: &str) -> Option<&'static str> {
        let def = find(name).filter(|def| def.inert)?;
        (self.value(def) != def.default).then_some(def.name)
    }

    fn update_derived(&mut self) {
        let of = |name: &str| self.get(name).unwrap_or_default();
        let intervals = IntervalStyle::named(&of("IntervalStyle")).unwrap_or_default();
        let style = FormatSettings {
            zone: Zone::of_setting(&of("TimeZone")).unwrap_or_default(),
            dates: DateStyle::default().changed_by(&of("DateStyle")).unwrap_or_default(),
            intervals,
            float_digits: of("extra_float_digits").parse().unwrap_or(1).min(1),
            escapes_bytea: of("bytea_output") == "escape",
            reads_xml_documents: of("xmloption") == "document",
            words: Config::named(&of("default_text_search_config")).unwrap_or_default(),
            similarities: ["similarity", "word_similarity", "strict_word_similarity"].map(|name| {
                let value: f64 = of(&format!("pg_trgm.{name}_threshold")).parse().unwrap_or(1.0);
                (value * 1e6).round() as u32
            }),
        };
        let path = SearchPath::parse(&of("search_path")).unwrap_or_default();
        (self.style, self.path) = (style, path);
    }

    /// How values are read and written as text.
    pub fn style(&self) -> FormatSettings {
        self.style
    }

    /// The search path.
    pub fn path(&self) -> &SearchPath {
        &self.path
    }

    /// Whether `client_min_messages` lets a message of this severity through.
    pub fn wants_notice(&self, severity: &str) -> bool {
        quorate_planner::types::notice::is_shown(severity, &self.builtin("client_min_messages"))
    }

    /// Whether a rollback would change any setting.
    pub fn can_be_undone(&self) -> bool {
        !self.undo.is_empty()
    }

    /// `RESET ALL` and `DISCARD ALL`; per-transaction settings are exempt. `DISCARD ALL` runs
    /// outside any transaction, so nothing is restored after it.
    pub fn reset_all(&mut self, in_transaction: bool) {
        if !in_transaction {
            self.transaction_ended(true);
        }
        // `RESET ALL` keeps the role, and `DISCARD ALL` does not.
        let is_kept = |name: &str| {
            PER_TRANSACTION.contains(&name)
                || in_transaction && [defs::ROLE, defs::SESSION_USER].contains(&name)
        };
        let names = self.values.keys().chain(self.local.keys()).filter(|name| !is_kept(name));
        let names: BTreeSet<Name> = names.cloned().collect();
        for name in names {
            if in_transaction {
                self.keep_mode(&name);
            }
            let before = self.values_mut().remove(&name);
            if in_transaction {
                Arc::make_mut(&mut self.undo).entry(name.clone()).or_insert(before);
                Arc::make_mut(&mut self.local).remove(&name);
            }
            self.changed.insert(name);
        }
        self.update_derived();
    }

    /// Undoes `SET LOCAL` at the end of a transaction, and `SET` too after a rollback.
    pub fn transaction_ended(&mut self, committed: bool) {
        if self.undo.is_empty() || self.undo_begin() {
            return;
        }
        let meaning = AFFECT_MEANING.iter().any(|name| self.undo.contains_key(*name));
        for (name, before) in Arc::unwrap_or_clone(std::mem::take(&mut self.undo)) {
            let restored = match self.local.get(&name) {
                _ if !committed || PER_TRANSACTION.contains(&&*name) => before,
                Some(hidden) => hidden.clone(),
                None => continue,
            };
            put(self.values_mut(), &name, restored);
            self.changed.insert(name);
        }
        self.local = Arc::default();
        if meaning {
            self.update_derived();
        }
    }

    /// The settings that are sent to the client at startup.
    pub fn reported(&self) -> Vec<(&'static str, String)> {
        let reported = TABLE.iter().filter(|def| def.reported);
        reported.map(|def| (def.name, self.value(def).into_owned())).collect()
    }

    /// Reported settings that changed since the last call.
    pub fn take_changes(&mut self) -> Vec<(String, String)> {
        if self.changed.is_empty() {
            return Vec::new();
        }
        let changed = std::mem::take(&mut self.changed);
        let reported = TABLE.iter().filter(|k| k.reported && changed.contains(k.name));
        reported.map(|def| (def.name.to_string(), self.value(def).into_owned())).collect()
    }

    /// Saves the settings for a savepoint.
    pub fn saved(&self) -> Saved {
        Saved { values: self.values.clone(), undo: self.undo.clone(), local: self.local.clone() }
    }

    /// Restores one setting of a savepoint, and leaves the others as they are.
    pub fn restore(&mut self, saved: &Saved, name: &str) {
        let name: Name = find(name).map_or(name.to_ascii_lowercase().into(), |def| def.name.into());
        put(self.values_mut(), &name, saved.values.get(&name).cloned());
        put(Arc::make_mut(&mut self.local), &name, saved.local.get(&name).cloned());
        self.update_derived();
        self.changed.insert(name);
    }

    /// Restores the settings of a savepoint. Returns whether any value may have changed.
    pub fn back_to(&mut self, saved: &Saved) -> bool {
        self.undo.clone_from(&saved.undo);
        self.local.clone_from(&saved.local);
        if Arc::ptr_eq(&self.values, &saved.values) {
            return false;
        }
        let names = self.values.keys().chain(saved.values.keys());
        let changed = names.filter(|name| self.values.get(*name) != saved.values.get(*name));
        self.changed.extend(changed.cloned().collect::<Vec<_>>());
        self.values.clone_from(&saved.values);
        self.cached.take();
        self.update_derived();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> SessionSettings {
        SessionSettings::new("u", Duration::from_millis(250))
    }

    #[test]
    fn a_name_is_cut_off_and_a_longer_text_refused() {
        let mut s = settings();
        s.set("application_name", Some(&"ä".repeat(40)), false, false).unwrap();
        assert_eq!(*s.cached().application_name, "ä".repeat(31));
        let long = "x".repeat(TEXT_BYTES_MAX + 1);
        let error = s.set("search_path", Some(&long), false, false).unwrap_err();
        assert_eq!(error.sqlstate, SqlState::INVALID_PARAMETER_VALUE);
        s.set("search_path", Some(&long[1..]), false, false).unwrap();
    }

    #[test]
    fn a_rollback_undoes_set_and_a_commit_only_set_local() {
        let mut s = settings();
        s.set("application_name", Some("a"), false, true).unwrap();
        s.set("extra_float_digits", Some("3"), true, true).unwrap();
        s.transaction_ended(true);
        assert_eq!(s.get("application_name").unwrap(), "a");
        assert_eq!(s.get("extra_float_digits").unwrap(), "1");
        s.set("application_name", Some("b"), false, true).unwrap();
        s.transaction_ended(false);
        assert_eq!(s.get("application_name").unwrap(), "a");
    }

    #[test]
    fn a_commit_restores_the_value_that_set_local_has_hidden() {
        let (set, local) = (false, true);
        for (steps, left) in [
            (&[(Some("2"), set), (Some("3"), local), (Some("4"), local)][..], "2"),
            (&[(None, set), (Some("3"), local)], ""),
            (&[(Some("3"), local), (Some("2"), set)], "2"),
            (&[(Some("2"), set), (None, local)], "2"),
        ] {
            let mut s = settings();
            s.set("app.tenant", Some("1"), set, false).unwrap();
            for (value, is_local) in steps {
                s.set("app.tenant", *value, *is_local, true).unwrap();
            }
            let mut rolled_back = s.clone();
            s.transaction_ended(true);
            rolled_back.transaction_ended(false);
            assert_eq!(
                [s, rolled_back].map(|settings| settings.get("app.tenant").unwrap()),
                [left, "1"]
            );
        }
    }

    #[test]
    fn another_node_gets_the_session_user() {
        let mut s = settings();
        assert_eq!(SessionSettings::of("u", s.assigned().into_iter()).cached().session_user, None);
        s.set(defs::SESSION_USER, Some("other"), false, false).unwrap();
        let copy = SessionSettings::of("u", s.assigned().into_iter());
        assert_eq!((copy.cached().session_user.as_deref(), copy.all()), (Some("other"), s.all()));
    }

    #[test]
    fn what_would_change_nothing_is_refused() {
        let mut s = settings();
        let state = |r: Result<(), SqlError>| r.unwrap_err().sqlstate;
        let refused = SqlState::FEATURE_NOT_SUPPORTED;
        assert_eq!(state(s.set("transform_null_equals", Some("on"), false, false)), refused);
        let chaos = s.set("default_transaction_isolation", Some("chaos"), false, false);
        assert_eq!(state(chaos), SqlState::INVALID_PARAMETER_VALUE);
        assert_eq!(state(s.set("nonsense", Some("1"), false, false)), SqlState::UNDEFINED_OBJECT);
        let fixed = s.set("server_version", Some("16"), false, false);
        assert_eq!(state(fixed), SqlState::CANT_CHANGE_RUNTIME_PARAM);
        let of_node = s.set("max_clock_offset", Some("1s"), false, false);
        assert_eq!(state(of_node), SqlState::CANT_CHANGE_RUNTIME_PARAM);
        s.reset_all(false);
        assert_eq!(s.get("max_clock_offset").unwrap(), "250ms");
    }

    #[test]
    fn a_time_zone_is_found_by_name_and_goes_with_its_transaction() {
        let mut s = settings();
        let wrong = s.set("TimeZone", Some("Nowhere/Nothing"), false, false).unwrap_err();
        assert_eq!(wrong.sqlstate, SqlState::INVALID_PARAMETER_VALUE);
        s.set("timezone", Some("europe/berlin"), false, false).unwrap();
        assert_eq!(s.get("TimeZone").unwrap(), "Europe/Berlin");
        assert_eq!(s.style().zone.name(), "Europe/Berlin");
        s.set("timezone", Some("Asia/Tokyo"), true, true).unwrap();
        assert_eq!(s.style().zone.name(), "Asia/Tokyo");
        s.transaction_ended(true);
        assert_eq!(s.style().zone.name(), "Europe/Berlin");
        s.reset_all(false);
        assert!(s.style().zone.is_utc());
    }

    #[test]
    fn timeouts_take_units() {
        let mut s = settings();
        for (given, shown, millis) in [
            ("2s", "2s", 2_000),
            ("0.5s", "500ms", 500),
            ("90000", "90s", 90_000),
            ("1500us", "2ms", 2),
            ("2147483647", "2147483647ms", 2_147_483_647),
        ] {
            s.set("statement_timeout", Some(given), false, false).unwrap();
            assert_eq!(s.get("statement_timeout").unwrap(), shown);
            assert_eq!(s.cached().statement_timeout, Some(Duration::from_millis(millis)));
        }
        for wrong in ["2147483648", "-1", "1 fortnight", "", "."] {
            let state = s.set("lock_timeout", Some(wrong), false, false).unwrap_err().sqlstate;
            assert_eq!(state, SqlState::INVALID_PARAMETER_VALUE, "{wrong}");
        }
        s.set("statement_timeout", Some("0"), false, false).unwrap();
        assert_eq!(s.get("statement_timeout").unwrap(), "0");
        assert_eq!(s.cached().statement_timeout, None);
        s.set("statement_timeout", None, false, false).unwrap();
        assert_eq!(s.cached().statement_timeout, None);
    }

    #[test]
    fn reported_settings_are_told_once_when_they_change() {
        let mut s = settings();
        assert!(s.reported().contains(&("session_authorization", String::from("u"))));
        s.set("application_name", Some("x"), false, false).unwrap();
        let change = (String::from("application_name"), String::from("x"));
        assert_eq!(s.take_changes(), [change]);
        assert!(s.take_changes().is_empty());
    }

    #[test]
    fn the_table_is_sorted_and_names_are_unique() {
        let names: Vec<String> = TABLE.iter().map(|k| k.name.to_ascii_lowercase()).collect();
        assert!(names.is_sorted());
        assert!(names.windows(2).all(|w| w[0] != w[1]));
    }

    #[test]
    fn values_are_checked_and_shown_as_postgres_does() {
        let mut s = settings();
        for (name, value, shown) in [
            ("datestyle", "dmy", "ISO, DMY"),
            ("DateStyle", "SQL", "SQL, DMY"),
            ("intervalstyle", "ISO_8601", "iso_8601"),
            ("work_mem", "65536", "64MB"),
            ("temp_buffers", "100", "800kB"),
            ("tcp_keepalives_idle", "120", "2min"),
            ("random_page_cost", "1.10", "1.1"),
            ("synchronous_commit", "no", "off"),
            ("client_encoding", "unicode", "UTF8"),
            ("client_encoding", "iso-8859-1", "LATIN1"),
            ("timezone", "interval '-08:30'", "<-08:30>+08:30"),
            ("App.User", "7", "7"),
        ] {
            s.set(name, Some(value), false, false).unwrap();
            assert_eq!(s.get(name).unwrap(), shown, "{name}");
        }
        for (name, value, state) in [
            ("datestyle", "nonsense", "22023"),
            ("extra_float_digits", "4", "22023"),
            ("client_encoding", "johab", "0A000"),
            ("client_encoding", "klingon", "22023"),
            ("transform_null_equals", "on", "0A000"),
            ("jit", "maybe", "22023"),
            ("search_path", "a b", "22023"),
            ("quorate.nonsense", "1", "42704"),
        ] {
            let error = s.set(name, Some(value), false, false).unwrap_err();
            assert_eq!(error.sqlstate.code(), state, "{name}");
        }
    }

    #[test]
    fn a_setting_of_the_clients_own_stays_known_once_it_was_set() {
        let mut s = settings();
        assert_eq!(s.get("app.user").unwrap_err().sqlstate, SqlState::UNDEFINED_OBJECT);
        s.set("app.user", Some("x"), true, true).unwrap();
        assert_eq!(s.get("app.user").unwrap(), "x");
        s.transaction_ended(true);
        assert_eq!(s.get("app.user").unwrap(), "");
    }

    #[test]
    fn several_values_are_joined_where_a_list_is_taken() {
        let of = |name, values: &[&str]| {
            joined(name, &values.iter().map(|v| v.to_string()).collect::<Vec<_>>())
        };
        assert_eq!(of("search_path", &["$user", "public"]).unwrap(), "\"$user\", public");
        assert_eq!(of("datestyle", &["iso", "dmy"]).unwrap(), "iso, dmy");
        assert!(of("timezone", &["a", "b"]).is_err());
    }
}
