//! Prints indexes.

use quorate_catalog::built_in::{self, Row};
use quorate_catalog::tables::recorded::Parameters;
use quorate_catalog::{IndexDef, IndexId, TableDef};
use quorate_syntax::deparse::{Brackets, name};

use super::shape::{Key, Shape};
use crate::print::{Shown, columns};
use crate::tables::parameters::fits_index;

/// The storage parameters of an index that PostgreSQL has for its method.
pub fn known_parameters(index: &IndexDef) -> Parameters {
    let mut known = index.recorded.parameters.clone();
    known.0.retain(|(name, value)| fits_index(index.method(), name, value));
    known
}

/// ` WITH (…)`, if the index has storage parameters.
pub(crate) fn parameters(index: &IndexDef) -> String {
    let parameter = |(parameter, value): &(String, String)| match name(value) == *value {
        true => format!("{}={value}", name(parameter)),
        false => format!("{}='{}'", name(parameter), value.replace('\'', "''")),
    };
    let all = Vec::from_iter(known_parameters(index).0.iter().map(parameter));
    if all.is_empty() { String::new() } else { format!(" WITH ({})", all.join(", ")) }
}

impl Shown<'_> {
    /// A column or an expression of an index.
    pub fn index_part(&self, key: &Key) -> String {
        if key.column.hidden {
            self.key(&self.with_casts(&key.column.name))
        } else {
            name(&key.column.name)
        }
    }

    /// The operator class of a key, unless it is the default.
    fn class(&self, key: &Key, method: &str) -> Option<String> {
        let written = key.options.class.as_ref()?;
        let Some(class) = built_in::class_named(method, written) else {
            return Some(written.clone());
        };
        let default = built_in::default_class(method, key.column.ty).map(Row::oid);
        (default != Some(class.oid()))
            .then(|| self.objects().qualified(class, class.text("opcname")))
    }

    pub(crate) fn index_column(&self, key: &Key, method: &str) -> String {
        let mut text = self.index_part(key);
        let options = &key.options;
        let collation = options.collation.iter();
        for collation in collation.filter(|_| options.collation != key.column.recorded.collation) {
            text = format!("{text} COLLATE {}", name(collation));
        }
        if let Some(class) = self.class(key, method) {
            text = format!("{text} {class}");
        }
        text.push_str(if options.descending { " DESC" } else { "" });
        match options.nulls_first.filter(|first| *first != options.descending) {
            Some(first) => text + if first { " NULLS FIRST" } else { " NULLS LAST" },
            None => text,
        }
    }

    /// An index as `CREATE INDEX` would make it.
    pub fn index(&self, table: &TableDef, index: &IndexDef) -> String {
        let is_unique = index.is_declared_unique() || index.id == IndexId::PRIMARY;
        let Shape { keys, include, predicate } = Shape::of(table, index);
        let shown = self.of_table(table);
        let keys = Vec::from_iter(keys.iter().map(|key| shown.index_column(key, index.method())));
        let mut text = format!(
            "CREATE {}INDEX {} ON {}{} USING {} ({})",
            if is_unique { "UNIQUE " } else { "" },
            name(index.name.local()),
            if table.partitioning.is_some() { "ONLY " } else { "" },
            self.relation(&table.name, self.brackets == Brackets::All),
            index.method(),
            keys.join(", "),
        );
        if !include.is_empty() {
            text.push_str(&format!(" INCLUDE ({})", columns(table, include)));
        }
        text.push_str(if index.nulls_equal { " NULLS NOT DISTINCT" } else { "" });
        text.push_str(&parameters(index));
        if let Some(predicate) = predicate {
            text.push_str(&format!(" WHERE {}", shown.expression(&shown.with_casts(&predicate))));
        }
        text
    }
}
