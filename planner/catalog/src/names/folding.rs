//! Whether a database folds all letters of names without quotes, as releases before format 44 did,
//! or only A to Z, as PostgreSQL does.

use std::borrow::Cow;
use std::sync::Arc;

use quorate_syntax::capitals::{is_kept, with_quotes};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use serde_json::{Value, to_value};

use super::Names;
use crate::databases::copies::Definitions;
use crate::databases::{DatabaseName, MAIN};
use crate::expressions::parts_of_name;
use crate::ids::ObjectId;
use crate::roles::{AccessDef, DatabaseSetting, On};
use crate::routines::RoutineDef;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;

/// The setting of a database. Older nodes accept it, since it does not begin with `quorate.`.
pub const FOLDING_SETTING: &str = "quorate_names.fold_all_letters";

impl CatalogSnapshot {
    fn folding(&self) -> Option<&str> {
        let settings = self.access().settings(self.database(), None);
        settings.into_iter().rfind(|(name, _)| *name == FOLDING_SETTING).map(|(_, value)| value)
    }

    /// Whether this catalog's database folds the letters beyond ASCII too.
    pub fn folds_all_letters(&self) -> bool {
        self.folding().is_some_and(is_on)
    }

    /// A user's text, spelled so that the parser reads its names as this database does.
    pub fn spelled<'t>(&self, text: &'t str) -> Cow<'t, str> {
        match with_quotes(text) {
            Cow::Owned(quoted) if !self.folds_all_letters() => Cow::Owned(quoted),
            _ => Cow::Borrowed(text),
        }
    }

    /// The parts of a name that a user has given as a text.
    ///
    /// # Errors
    /// `42601`
    pub fn parts_of_name(&self, text: &str) -> SqlResult<Vec<String>> {
        parts_of_name(&self.spelled(text))
    }

    /// How many letters of a kind the definitions of this database and the roles have.
    fn letters(&self, is_meant: fn(char) -> bool) -> usize {
        let others = Definitions { access: Vec::new(), ..Definitions::of(self) };
        let all = self.tables().map(|table| to_value(&**table)).chain([to_value(others)]);
        all.flatten().map(|definition| letters_in(&definition, is_meant)).sum()
    }

    /// The row of this database with the setting on.
    fn folding_row(&self) -> AccessDef {
        let mut row = self.access().row_of(self.database());
        let name = FOLDING_SETTING.to_owned();
        row.settings.push(DatabaseSetting { role: None, name, value: String::from("on") });
        row
    }
}

impl Names<'_> {
    /// [`CatalogSnapshot::spelled`], if the catalog is known.
    pub(crate) fn spelled(self, text: &str) -> Cow<'_, str> {
        self.catalog().map_or(Cow::Borrowed(text), |catalog| catalog.spelled(text))
    }
}

impl RoutineDef {
    /// The body for the parser. A resolved one has its quotes already.
    pub fn spelled_body(&self, catalog: &CatalogSnapshot) -> Cow<'_, str> {
        match self.has_resolved_body() {
            true => Cow::Borrowed(self.body.as_str()),
            false => catalog.spelled(&self.body),
        }
    }
}

fn is_on(value: &str) -> bool {
    from_text(value, PgType::Bool) != Ok(Datum::Bool(false))
}

fn has_case(letter: char) -> bool {
    is_kept(letter) || !letter.is_ascii() && letter.is_lowercase()
}

fn letters_in(value: &Value, is_meant: fn(char) -> bool) -> usize {
    match value {
        Value::String(text) => text.chars().filter(|letter| is_meant(*letter)).count(),
        Value::Array(all) => all.iter().map(|part| letters_in(part, is_meant)).sum(),
        Value::Object(fields) => {
            let fields = fields.iter().filter(|(name, _)| name.as_str() != "comment");
            fields.map(|(_, part)| letters_in(part, is_meant)).sum()
        }
        _ => 0,
    }
}

fn all_databases(whole: &CatalogSnapshot) -> Vec<DatabaseName> {
    let others = whole.databases().map(|name| Some(Arc::<str>::from(name)));
    std::iter::once(None).chain(others).collect()
}

/// The rows that keep an earlier release's databases folding, where that may matter.
pub fn upgraded_rows(whole: &Arc<CatalogSnapshot>) -> Vec<AccessDef> {
    let all = all_databases(whole).into_iter().map(|home| whole.of(&home));
    let undecided = all.filter(|seen| seen.folding().is_none());
    undecided.filter(|seen| seen.letters(has_case) > 0).map(|seen| seen.folding_row()).collect()
}

/// The warning for restored names that a database reads differently than their origin did.
fn other_folding(database: &str, has_folded: bool) -> SqlError {
    let (difference, hint) = match has_folded {
        true => (
            "keeps capitals beyond ASCII in names, which the database of the backup folded",
            format!("Set {FOLDING_SETTING}, or use RESTORE DATABASE … AS."),
        ),
        false => (
            "folds capitals beyond ASCII in names, which the database of the backup kept",
            format!("Reset {FOLDING_SETTING}, or use RESTORE DATABASE … AS."),
        ),
    };
    let message = format!("database \"{database}\" {difference}");
    SqlError::new(SqlState::WARNING, message).with_hint(hint)
}

impl Definitions {
    /// The names of the databases that have the setting on.
    pub fn folding_databases(&self) -> Vec<String> {
        let is_set = |setting: &DatabaseSetting| {
            setting.role.is_none() && setting.name == FOLDING_SETTING && is_on(&setting.value)
        };
        let name_of = |row: &AccessDef| match row.on {
            On::Database(ObjectId(0)) => Some(MAIN.to_owned()),
            On::Database(id) => self.schemas.iter().find(|def| def.id == id)?.name.database.clone(),
            On::Object(_) | On::Public(_) => None,
        };
        let rows = self.access.iter().filter(|row| row.settings.iter().any(is_set));
        rows.filter_map(name_of).collect()
    }

    /// Turns the setting on where these definitions and tables of a backup bring letters that their
    /// database has folded. `folded` names such databases; `None` stands for all. Returns a warning
    /// for each database of the whole catalog `before` that reads the restored names differently,
    /// and stays as it is for the sake of its own.
    ///
    /// # Errors
    /// A definition cannot be encoded.
    pub fn keep_folding(
        &mut self,
        before: &Arc<CatalogSnapshot>,
        tables: &[TableDef],
        folded: Option<&[String]>,
    ) -> SqlResult<Vec<SqlError>> {
        let mut warnings = Vec::new();
        let after = Arc::new(self.added_to(before, tables)?);
        for home in all_databases(&after) {
            let name = home.as_deref().unwrap_or(MAIN);
            let has_folded = folded.is_none_or(|all| all.iter().any(|known| known == name));
            let seen = after.of(&home);
            if has_folded == seen.folds_all_letters() {
                continue;
            }
            let earlier = before.of(&home);
            let brings =
                |is_meant: fn(char) -> bool| seen.letters(is_meant) > earlier.letters(is_meant);
            if !has_folded {
                if earlier.folds_all_letters() && brings(is_kept) {
                    warnings.push(other_folding(name, false));
                }
                continue;
            }
            if !brings(has_case) {
                continue;
            }
            let has_capitals = before.database_named(name).is_ok() && earlier.letters(is_kept) > 0;
            if has_capitals || seen.folding().is_some() {
                warnings.push(other_folding(name, true));
                continue;
            }
            let row = seen.folding_row();
            self.access.retain(|known| known.on != row.on);
            self.access.push(row);
        }
        Ok(warnings)
    }
}
