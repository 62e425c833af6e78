//! User-defined enumerated types and their ordered labels.
//!
//! A value is the position of its label, a number that never changes: a label added later between
//! two others gets a position between theirs. A `PgType` is copied everywhere, so each distinct
//! definition is interned for the life of the process.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::LazyLock;

use parking_lot::RwLock;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::error::{SqlError, SqlResult, SqlState};
use crate::names::{NAME_BYTES_MAX, QualifiedName};

/// The gap between the positions of consecutive labels.
const STEP: i64 = 1 << 32;

/// What an enumerated type is made of.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EnumDef {
    /// The type's oid.
    pub oid: u32,
    /// The oid of the array type.
    pub array_oid: u32,
    /// The type's name.
    pub name: QualifiedName,
    /// Place and text of each label, by place.
    pub labels: Vec<(i64, String)>,
}

/// The definition, and its names in messages.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Shown {
    def: EnumDef,
    sql_name: String,
    array_typname: String,
    array_sql_name: String,
}

/// An enumerated type.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EnumType(&'static Shown);

/// Every definition this process has seen, by field tag, and the latest one for each oid.
#[derive(Default)]
struct Known {
    by_tag: HashMap<String, EnumType>,
    by_oid: HashMap<u32, EnumType>,
    /// Domain names by oid.
    domains: HashMap<u32, String>,
}

static KNOWN: LazyLock<RwLock<Known>> = LazyLock::new(RwLock::default);

/// A placeholder for an enumerated type that is specified elsewhere, like PostgreSQL's `anyenum`.
static ANY: LazyLock<EnumType> = LazyLock::new(|| {
    let oid = 3500;
    let array_oid = 0;
    let name = QualifiedName::public("anyenum");
    EnumType::of(EnumDef { oid, array_oid, name, labels: vec![] })
});

/// What begins the tag of an enumerated type.
const TAG: &str = "enum ";

fn wrong_label(name: &str) -> SqlError {
    let message = format!("invalid enum label \"{name}\"");
    let detail = format!("Labels must be {NAME_BYTES_MAX} bytes or less.");
    SqlError::new(SqlState::INVALID_NAME, message).with_detail(detail)
}

impl EnumDef {
    /// A type with these labels, in this order.
    ///
    /// # Errors
    /// `42602` for a label that is too long, `23505` for a duplicate.
    pub fn new(
        (oid, array_oid): (u32, u32),
        name: QualifiedName,
        labels: &[String],
    ) -> SqlResult<Self> {
        let mut new = Self { oid, array_oid, name, labels: Vec::with_capacity(labels.len()) };
        for label in labels {
            if label.len() > NAME_BYTES_MAX {
                return Err(wrong_label(label));
            }
            if new.place(label).is_some() {
                let message =
                    "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"";
                let detail = format!("Key (enumtypid, enumlabel)=({oid}, {label}) already exists.");
                return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, message).with_detail(detail));
            }
            new.labels.push((new.next_place(), label.clone()));
        }
        Ok(new)
    }

    fn next_place(&self) -> i64 {
        self.labels.last().map_or(STEP, |(place, _)| place + STEP)
    }

    /// `enumsortorder` of each label. As in PostgreSQL, the labels are numbered anew when two of
    /// them are too close for a `real`.
    pub fn sort_orders(&self) -> Vec<f32> {
        let order = |(place, _): &(i64, String)| match *place as f32 / STEP as f32 {
            // A label before the first one halves its place, where PostgreSQL subtracts 1.
            early @ ..1.0 => early.log2() + 1.0,
            order => order,
        };
        let orders = Vec::from_iter(self.labels.iter().map(order));
        match orders.is_sorted_by(|a, b| a < b) {
            true => orders,
            false => (1..=orders.len()).map(|rank| rank as f32).collect(),
        }
    }

    /// The place of a label.
    pub fn place(&self, label: &str) -> Option<i64> {
        self.labels.iter().find(|(_, known)| known == label).map(|(place, _)| *place)
    }

    /// Adds a label: at the end, or just before or after one of them.
    ///
    /// # Errors
    /// `42602`, `42710` for an existing label, `22023` for a missing neighbour; `54000` if there is
    /// no place left between two labels.
    pub fn add(&mut self, label: &str, beside: Option<(&str, Side)>) -> SqlResult<()> {
        if label.len() > NAME_BYTES_MAX {
            return Err(wrong_label(label));
        }
        if self.place(label).is_some() {
            return Err(exists(label));
        }
        let Some((neighbour, side)) = beside else {
            self.labels.push((self.next_place(), label.to_owned()));
            return Ok(());
        };
        let at = self.labels.iter().position(|(_, known)| known == neighbour);
        let at = at.ok_or_else(|| missing(neighbour))? + usize::from(side == Side::After);
        let before = at.checked_sub(1).map_or(0, |i| self.labels[i].0);
        let place = match self.labels.get(at) {
            Some((after, _)) => before + (after - before) / 2,
            None => self.next_place(),
        };
        if place == before {
            let message = format!("there is no place left for a label beside \"{neighbour}\"");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Make a new type with all labels, and change the columns to it."));
        }
        self.labels.insert(at, (place, label.to_owned()));
        Ok(())
    }

    /// Renames a label.
    ///
    /// # Errors
    /// `22023` if the label does not exist, `42710` if the new one does.
    pub fn rename(&mut self, from: &str, to: &str) -> SqlResult<()> {
        if to.len() > NAME_BYTES_MAX {
            return Err(wrong_label(to));
        }
        let taken = self.place(to).is_some();
        let label = self.labels.iter_mut().find(|(_, known)| known == from);
        let label = label.ok_or_else(|| missing(from))?;
        if taken {
            return Err(exists(to));
        }
        label.1 = to.to_owned();
        Ok(())
    }
}

/// Where a label goes beside another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Side {
    /// `BEFORE`
    Before,
    /// `AFTER`
    After,
}

fn exists(label: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("enum label \"{label}\" already exists"))
}

fn missing(label: &str) -> SqlError {
    let message = format!("\"{label}\" is not an existing enum label");
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

impl EnumType {
    /// The placeholder type of values whose enumerated type is specified elsewhere.
    pub fn any() -> Self {
        *ANY
    }

    /// The type of a definition.
    pub fn of(def: EnumDef) -> Self {
        let tag = tag_of(&def);
        if let Some(known) = KNOWN.read().by_tag.get(&tag).filter(|known| known.0.def == def) {
            return *known;
        }
        let sql_name = def.name.sql();
        let shown = Shown {
            array_typname: format!("_{}", def.name),
            array_sql_name: format!("{sql_name}[]"),
            sql_name,
            def,
        };
        let new = Self(Box::leak(Box::new(shown)));
        let mut known = KNOWN.write();
        known.by_oid.insert(new.def().oid, new);
        known.by_oid.insert(new.def().array_oid, new);
        known.by_tag.insert(tag, new);
        new
    }

    /// The type's definition.
    pub fn def(self) -> &'static EnumDef {
        &self.0.def
    }

    /// The type's name in messages.
    pub fn sql_name(self) -> &'static str {
        &self.0.sql_name
    }

    /// The name of its arrays in `pg_type`.
    pub fn array_typname(self) -> &'static str {
        &self.0.array_typname
    }

    /// The name of its arrays in messages.
    pub fn array_sql_name(self) -> &'static str {
        &self.0.array_sql_name
    }

    /// The tag that identifies the type in field metadata. [`EnumType::tagged`] resolves it.
    pub fn tag(self) -> String {
        tag_of(self.def())
    }

    /// The type of a tag.
    pub fn tagged(tag: &str) -> Option<Self> {
        if !tag.starts_with(TAG) {
            return None;
        }
        KNOWN.read().by_tag.get(tag).copied()
    }

    /// The type that has an oid, or whose arrays have it.
    pub fn by_oid(oid: u32) -> Option<Self> {
        KNOWN.read().by_oid.get(&oid).copied()
    }

    /// The place of a label.
    ///
    /// # Errors
    /// `22P02` if there is no such label.
    pub fn parse(self, label: &str) -> SqlResult<i64> {
        self.def().place(label).ok_or_else(|| {
            let message = format!("invalid input value for enum {}: \"{label}\"", self.sql_name());
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        })
    }

    /// The label at a place.
    ///
    /// # Errors
    /// `XX001` if there is none.
    pub fn label(self, place: i64) -> SqlResult<&'static str> {
        let labels = &self.def().labels;
        let at = labels.binary_search_by_key(&place, |(place, _)| *place);
        at.map(|at| labels[at].1.as_str())
            .map_err(|_| SqlError::corrupt(format!("no label of {} at {place}", self.sql_name())))
    }
}

/// Remembers what a domain is called.
pub fn name_domain(oid: u32, name: &QualifiedName) {
    let name = name.sql();
    if KNOWN.read().domains.get(&oid) != Some(&name) {
        // The next oid is that of its arrays.
        KNOWN.write().domains.extend([(oid.saturating_add(1), format!("{name}[]")), (oid, name)]);
    }
}

/// What the domain of an oid is called.
pub fn domain_named(oid: u32) -> Option<String> {
    KNOWN.read().domains.get(&oid).cloned()
}

/// Whether a text may be the tag of a type that only this process knows.
pub fn is_tag(text: &str) -> bool {
    text.starts_with(TAG)
}

fn tag_of(def: &EnumDef) -> String {
    let mut content = DefaultHasher::new();
    def.hash(&mut content);
    format!("{TAG}{} {:016x}", def.oid, content.finish())
}

impl std::fmt::Debug for EnumType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.sql_name())
    }
}

impl Serialize for EnumType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.def().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for EnumType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        EnumDef::deserialize(deserializer).map(Self::of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mood(labels: &[&str]) -> EnumDef {
        let labels: Vec<String> = labels.iter().map(|label| (*label).to_owned()).collect();
        EnumDef::new((70_000, 70_001), QualifiedName::public("mood"), &labels).expect("labels")
    }

    fn texts(def: &EnumDef) -> Vec<&str> {
        assert!(def.labels.is_sorted_by(|a, b| a.0 < b.0));
        def.labels.iter().map(|(_, label)| label.as_str()).collect()
    }

    #[test]
    fn labels_get_places_beside_others_and_keep_them() {
        let mut def = mood(&["sad", "happy"]);
        let (sad, happy) = (def.place("sad"), def.place("happy"));
        def.add("ok", Some(("happy", Side::Before))).expect("a place");
        def.add("fine", Some(("ok", Side::After))).expect("a place");
        def.add("dead", Some(("sad", Side::Before))).expect("a place");
        def.add("ecstatic", Some(("happy", Side::After))).expect("a place");
        def.add("blessed", None).expect("a place");
        def.rename("ok", "okay").expect("it is there");
        let all = ["dead", "sad", "okay", "fine", "happy", "ecstatic", "blessed"];
        assert_eq!(texts(&def), all);
        assert_eq!((def.place("sad"), def.place("happy")), (sad, happy));
        let codes = [
            def.add("sad", None),
            def.add("x", Some(("y", Side::After))),
            def.rename("x", "y"),
            def.rename("sad", "dead"),
            def.add(&"x".repeat(64), None),
        ];
        let codes = codes.map(|done| done.map_err(|error| error.sqlstate.to_string()));
        let errors = ["42710", "22023", "22023", "42710", "42602"];
        assert_eq!(codes, errors.map(|code| Err(code.to_owned())));
    }

    #[test]
    fn there_is_room_for_many_labels_at_one_place() {
        let mut def = mood(&["a", "z"]);
        let added =
            (0..).take_while(|n| def.add(&n.to_string(), Some(("z", Side::Before))).is_ok());
        assert_eq!(added.count(), 32);
    }

    #[test]
    fn a_tag_finds_its_type_again() {
        let mut def = mood(&["sad"]);
        let before = EnumType::of(def.clone());
        def.add("happy", None).expect("a place");
        let after = EnumType::of(def);
        assert_ne!(before, after);
        assert_eq!(EnumType::tagged(&before.tag()), Some(before));
        assert_eq!(EnumType::tagged(&after.tag()), Some(after));
        assert_eq!(EnumType::by_oid(70_000), Some(after));
        assert_eq!(EnumType::tagged("mood"), None);
        let json = serde_json::to_string(&after).expect("json");
        assert_eq!(serde_json::from_str::<EnumType>(&json).expect("json"), after);
    }
}
