//! `CREATE TYPE … AS RANGE`

use quorate_catalog::built_in::PG_PROC;
use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::routines::lookup::WrittenType;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, NewType, ObjectId, TypeDef, routines};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::simple::user_range::{RangeDef, can_be_bound};
use sqlparser::tokenizer::Token;

use super::change::taken;
use crate::messages::{note, short_name};

/// The options of a new range type.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewRange {
    pub(super) subtype: NewType,
    difference: Option<QualifiedName>,
    multirange: Option<QualifiedName>,
}

/// Reads the options, after their opening bracket.
pub(super) fn options(r: &mut Reader<'_>) -> SqlResult<NewRange> {
    let mut subtype = None;
    let [mut collation, mut difference, mut multirange] = [None, None, None];
    loop {
        let option = r.name()?;
        r.expect_token(&Token::Eq)?;
        let is_repeated = match option.as_str() {
            "subtype" => subtype.replace(routines::syntax::written_type(r)?).is_some(),
            "collation" => collation.replace(r.object()?).is_some(),
            "subtype_diff" => difference.replace(r.object()?).is_some(),
            "multirange_type_name" => multirange.replace(r.object()?).is_some(),
            "canonical" | "subtype_opclass" => {
                return Err(SqlError::unsupported(format_args!("{option} of a range type")));
            }
            _ => {
                return Err(SqlError::syntax(format!(
                    "type attribute \"{option}\" not recognized"
                )));
            }
        };
        if is_repeated {
            return Err(SqlError::syntax("conflicting or redundant options"));
        }
        if !r.take_token(&Token::Comma) {
            break;
        }
    }
    r.expect_token(&Token::RParen)?;
    let mut subtype = match subtype {
        Some(WrittenType::Plain(ty)) => ty,
        Some(_) => {
            let message = "range subtype cannot be a pseudo-type";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        None => return Err(SqlError::syntax("type attribute \"subtype\" is required")),
    };
    subtype.collate(collation);
    r.end().map(|()| NewRange { subtype, difference, multirange })
}

impl NewRange {
    fn multirange_name(&self, range: &QualifiedName) -> SqlResult<QualifiedName> {
        const SUFFIX: &str = "_multirange";
        const NAME_BYTES_MAX: usize = 63;
        let local = range.local();
        let local = match &self.multirange {
            Some(name) if !name.is_unqualified() && name.schema() != range.schema() => {
                return Err(SqlError::unsupported("a multirange in another schema than its range"));
            }
            Some(name) => name.local().to_owned(),
            None if local.contains("range") => local.replacen("range", "multirange", 1),
            None => {
                let end = local.floor_char_boundary(NAME_BYTES_MAX - SUFFIX.len());
                format!("{}{SUFFIX}", &local[..end])
            }
        };
        Ok(range.with_local(&short_name(&local)))
    }

    /// The name of the built-in function of `SUBTYPE_DIFF`. PostgreSQL only tunes indexes with it.
    fn difference(
        &self,
        catalog: &CatalogSnapshot,
        bound: u32,
        change: &mut CatalogChange,
    ) -> SqlResult<Option<String>> {
        let Some(name) = &self.difference else { return Ok(None) };
        let mut rows = PG_PROC.named(name.local());
        if let Some(row) = rows.find(|row| row.oids("proargtypes") == [bound; 2]) {
            if row.number::<u32>("prorettype") == quorate_types::PgType::Float8.oid() {
                return Ok(Some(name.local().to_owned()));
            }
            let message =
                format!("range subtype diff function {name} must return type double precision");
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        if catalog.routines().all(|def| def.name.local() != name.local()) {
            let message = format!("function {name} does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
        }
        note(change, format!("subtype_diff {name} is not recorded, because no index needs it"));
        Ok(None)
    }

    pub(super) fn create(
        &self,
        catalog: &CatalogSnapshot,
        (id, name): (ObjectId, QualifiedName),
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let collation = self.subtype.bytewise_collation();
        let (subtype, defined) = self.subtype.resolve(catalog)?;
        let subtype = subtype.without_modifier();
        let has_locale =
            subtype.is_string() && collation.is_none() && catalog.default_order().is_some();
        if has_locale || subtype != subtype.uncollated() {
            return Err(SqlError::unsupported("a range of texts in the order of a language")
                .with_hint("Add COLLATION = \"C\"."));
        }
        if defined.is_some() || !can_be_bound(subtype) {
            let shown = defined.map_or(subtype.sql_name().to_owned(), |def| def.sql_name());
            return Err(SqlError::unsupported(format_args!("a range of the type {shown}")));
        }
        let multirange = self.multirange_name(&name)?;
        if multirange == name {
            let message = format!("type \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        taken(catalog, &multirange)?;
        let difference = self.difference(catalog, subtype.oid(), change)?;
        let def = RangeDef { oid: 0, names: [name, multirange], subtype, collation, difference };
        for def in TypeDef::of_ranges(id, def) {
            change.writes.push(codec::put_type(&def)?);
        }
        Ok(())
    }
}
