//! The definitions of text search configurations and dictionaries, and what uses them.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::listed::search::{built_in_config, mapping_of};
use quorate_catalog::listed::{Listed, ListedDef, ListedKind};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::fulltext::config::{Mapping, TOKEN_TYPES};
use quorate_types::fulltext::dictionary::Dictionary;
use quorate_types::fulltext::language::Language;
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::simple::search::missing_config;
use quorate_types::text::from_text;

use super::change::missing;
use super::{Options, Remapping};

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// A new configuration, with the dictionaries of another or without any.
pub(super) fn configuration(
    catalog: &CatalogSnapshot,
    path: &[String],
    source: Option<&QualifiedName>,
) -> SqlResult<Listed> {
    let Some(source) = source else { return Ok(Listed::Configuration(Box::default())) };
    let built_in = built_in_config(source).map(|of| Listed::Configuration(mapping_of(of).into()));
    let made = || Some(catalog.find_listed(ListedKind::Configuration, source, path)?.body.clone());
    built_in.or_else(made).ok_or_else(|| missing_config(source.local()))
}

/// A dictionary with some options, after a change of those.
pub(super) fn dictionary(
    template: &str,
    mut options: Vec<(String, String)>,
    changes: &Options,
) -> SqlResult<Listed> {
    for (name, value) in changes {
        options.retain(|(known, _)| known != name);
        options.extend(value.clone().map(|value| (name.clone(), value)));
    }
    let given = |name: &str| options.iter().find(|(known, _)| known == name).map(|of| &*of.1);
    let stop = given("stopwords").map(|name| {
        let language = Language::named(name).filter(|of| !of.stop_words().is_empty());
        language.ok_or_else(|| SqlError::unsupported(format_args!("the stop-word file {name}")))
    });
    let stop = stop.transpose()?;
    let (dictionary, known): (_, &[&str]) = match template {
        "simple" => {
            let accepts = from_text(given("accept").unwrap_or("true"), PgType::Bool)?;
            let accepts = accepts == Datum::Bool(true);
            (Dictionary::Simple { stop, accepts }, &["stopwords", "accept"])
        }
        "snowball" => {
            let name =
                given("language").ok_or_else(|| invalid("missing Language parameter".into()))?;
            let lacking = || SqlError::unsupported(format_args!("a stemmer for {name}"));
            let language = Language::named(&name.to_lowercase()).ok_or_else(lacking)?;
            (Dictionary::Snowball { language, stop }, &["stopwords", "language"])
        }
        "unaccent" if given("rules") == Some("unaccent") => (Dictionary::Unaccent, &["rules"]),
        "unaccent" | "ispell" | "synonym" | "thesaurus" => {
            return Err(SqlError::unsupported("a dictionary that reads files of the server"));
        }
        "" => {
            let message = "text search template is required";
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        _ => return Err(missing("text search template", template)),
    };
    match options.iter().find(|(name, _)| !known.contains(&name.as_str())) {
        Some((name, _)) => Err(invalid(format!("unrecognized {template} parameter: \"{name}\""))),
        None => Ok(Listed::Dictionary(dictionary, options)),
    }
}

/// Changes the dictionaries for some types of tokens, or else for all. Returns the notices.
pub(super) fn remap(
    (catalog, path): (&CatalogSnapshot, &[String]),
    mapping: &mut Mapping<QualifiedName>,
    types: &[String],
    how: &Remapping,
) -> SqlResult<Vec<SqlError>> {
    let found = |name: &QualifiedName| {
        let lacking = || missing(ListedKind::Dictionary.words(), name.local());
        catalog.dictionary_name(name, path).ok_or_else(lacking)
    };
    if let Some(unknown) = types.iter().find(|name| !TOKEN_TYPES.contains(&name.as_str())) {
        return Err(invalid(format!("token type \"{unknown}\" does not exist")));
    }
    let is_meant = |name: &str| types.is_empty() || types.iter().any(|meant| meant == name);
    let mut notices = Vec::new();
    for (name, all) in TOKEN_TYPES.iter().zip(mapping).filter(|(name, _)| is_meant(name)) {
        match how {
            Remapping::Add(_) if !all.is_empty() => {
                let message = format!("mapping for token type \"{name}\" already exists");
                return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, message));
            }
            Remapping::Add(names) | Remapping::Alter(names) => {
                *all = names.iter().map(found).collect::<SqlResult<_>>()?;
            }
            Remapping::Replace(old, new) => {
                let old = found(old)?;
                let new = found(new)?;
                all.iter_mut().filter(|known| **known == old).for_each(|of| of.clone_from(&new));
            }
            Remapping::Drop { if_exists } if all.is_empty() => {
                notices.push(super::change::skipped("mapping for token type", name, *if_exists)?);
            }
            Remapping::Drop { .. } => all.clear(),
        }
    }
    Ok(notices)
}

/// Whether a configuration asks a dictionary.
pub(super) fn asks(config: &ListedDef, dictionary: &QualifiedName) -> bool {
    matches!(&config.body, Listed::Configuration(all)
        if all.iter().flatten().any(|of| of == dictionary))
}

/// Refuses to change a configuration that the entries of an index are made with.
pub(super) fn check_unindexed(catalog: &CatalogSnapshot, config: &ListedDef) -> SqlResult<()> {
    for table in catalog.tables() {
        let mut texts = table.computed.iter().flat_map(|part| &part.generated);
        if texts.any(|sql| config.is_named_in(sql)) {
            let message = format!("cannot change {} while an index uses it", config.described());
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message)
                .with_hint(format!("Drop the index of {}, and create it again.", table.name)));
        }
    }
    Ok(())
}
