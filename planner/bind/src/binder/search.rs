//! Gives the functions of text search the configurations and dictionaries that users have made.

use quorate_catalog::listed::{ListedDef, ListedKind};
use quorate_catalog::roles::{On, Rights};
use quorate_functions::search::catalog::{FIND_CONFIG, LEXIZE};
use quorate_functions::session::PERMITTED_NAME;
use quorate_types::array::PgArray;
use quorate_types::error::SqlResult;
use quorate_types::fulltext::config::Config;
use quorate_types::keyenc::Datum;
use quorate_types::simple::search::missing_config;
use quorate_types::text::from_text;
use quorate_types::{Element, PgType, Simple};

use super::Binder;
use crate::tree::Expr;

pub(super) const CONFIG: PgType = PgType::Simple(Simple::RegConfig);

fn array(pairs: Vec<(String, String)>) -> SqlResult<Expr> {
    let items = pairs.into_iter().flat_map(|(name, value)| [Datum::from(name), value.into()]);
    let value = PgArray::of(items.collect()).datum(PgType::Text)?;
    Ok(Expr::constant(value, PgType::Array(Element::Text)))
}

impl Binder<'_> {
    /// The names by which the session finds objects, each with something about its object.
    fn named(
        &self,
        kind: ListedKind,
        about: impl Fn(&ListedDef) -> String,
    ) -> Vec<(String, String)> {
        let all = self.context.catalog.search_names(kind, &self.reader.path);
        all.into_iter().map(|(name, def)| (name, about(def))).collect()
    }

    pub(super) fn has_configurations(&self) -> bool {
        self.context.catalog.listed_of(ListedKind::Configuration).next().is_some()
    }

    /// A name with a schema needs `USAGE` on it. The search path has only schemas with that right.
    fn require_schema_in(&mut self, name: &str) {
        if let Ok([.., schema, _]) = self.context.catalog.parts_of_name(name).as_deref()
            && let Ok(On::Object(id) | On::Public(id)) = self.context.catalog.schema_object(schema)
        {
            self.note_named(id);
            if !self.reader.is_stored {
                self.require(id, Rights::USAGE, None);
            }
        }
    }

    /// A name whose schema is checked: now if it is a constant, and else when it is computed.
    fn permitted(&mut self, name: Expr) -> SqlResult<Expr> {
        match name.as_const() {
            Some(value) => {
                let text = value.bytes().map(String::from_utf8_lossy).unwrap_or_default();
                self.require_schema_in(&text);
                Ok(name)
            }
            None if self.reader.is_fixed => Ok(name),
            None => self.call(PERMITTED_NAME, vec![name]),
        }
    }

    /// The value of a `regconfig` literal. That of a user's configuration has its schema.
    pub(super) fn config_literal(&mut self, text: &str) -> SqlResult<Datum<'static>> {
        self.require_schema_in(text);
        let name = if text.contains('"') { text.to_owned() } else { text.to_lowercase() };
        let catalog = self.context.catalog;
        let all = catalog.search_names(ListedKind::Configuration, &self.reader.path);
        match all.into_iter().rfind(|(known, _)| known == name.trim()) {
            Some((_, def)) => {
                catalog.depend_on_configuration(def);
                Ok(def.name.sql_with_schema().into())
            }
            None if Config::named(name.trim()).is_some() => from_text(text, CONFIG),
            None => Err(missing_config(text)),
        }
    }

    /// A text as a `regconfig`.
    pub(super) fn config_named(&mut self, name: Expr) -> SqlResult<Expr> {
        let all = self.named(ListedKind::Configuration, |def| def.name.sql_with_schema());
        let name = self.permitted(name)?;
        self.call(FIND_CONFIG, vec![name, array(all)?])
    }

    /// Replaces the configuration that a function gets by its definition, unless it is built in.
    pub(super) fn define_config(&mut self, config: &mut Expr) -> SqlResult<()> {
        let is_built_in = |value: &Datum<'_>| value.bytes().is_ok_and(|name| !name.contains(&b'.'));
        if config.as_const().is_some_and(is_built_in) || !self.has_configurations() {
            return Ok(());
        }
        let catalog = self.context.catalog;
        let all = catalog.listed_of(ListedKind::Configuration);
        let all = all.map(|def| (def.name.sql_with_schema(), catalog.planned_form(def)));
        let name = self.convert(std::mem::take(config), PgType::Text, false)?;
        *config = self.call(FIND_CONFIG, vec![name, array(all.collect())?])?;
        Ok(())
    }

    /// `ts_lexize`
    pub(super) fn lexize(&mut self, mut args: Vec<Expr>) -> SqlResult<Expr> {
        let catalog = self.context.catalog;
        if catalog.listed_of(ListedKind::Dictionary).next().is_some() {
            args[0] = self.permitted(std::mem::take(&mut args[0]))?;
        }
        args.push(array(self.named(ListedKind::Dictionary, |def| catalog.planned_form(def)))?);
        self.call(LEXIZE, args)
    }
}
