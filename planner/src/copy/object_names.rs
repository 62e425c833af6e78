//! Reads the values of `regclass` and its kin, which a file has as names.

use std::sync::Arc;

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::names::objects::Objects;
use quorate_catalog::names::{Names, Path};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::type_oid;
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::relations::Named;
use quorate_types::simple::composite::RowDef;
use quorate_types::simple::object_ids::{bytes_of, written_oid};
use quorate_types::text::from_text;
use quorate_types::{Element, PgType, RowType};

/// Where the names of a file are looked up.
#[derive(Clone)]
pub(super) struct ObjectNames {
    pub catalog: Arc<CatalogSnapshot>,
    pub path: Path,
}

impl ObjectNames {
    fn relation(&self, text: &str) -> SqlResult<u32> {
        let find = |schema: &str, local: &str| {
            self.catalog.oid_of_relation(&QualifiedName::new(schema, local))
        };
        let found = match self.catalog.parts_of_name(text)?.as_slice() {
            [schema, local] => find(schema, local),
            [local] => find(PG_CATALOG, local)
                .or_else(|| self.path.iter().find_map(|schema| find(schema, local))),
            _ => None,
        };
        found.ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{text}\" does not exist"))
        })
    }

    fn one(&self, kind: Named, text: &str) -> SqlResult<Datum<'static>> {
        let oid = match (kind, written_oid(text)) {
            (Named::Object(kind), _) => {
                let objects = Objects { catalog: &self.catalog, path: &self.path };
                return Ok(bytes_of(objects.oid(kind, text)?).into());
            }
            (_, Some(oid)) => oid,
            (Named::Relation, None) => self.relation(text)?,
            (Named::Type, None) => type_oid(text, Names::new(&self.catalog, &self.path))?,
        };
        Ok(Datum::Int(oid.into()))
    }

    /// Replaces a text by its value.
    fn read(&self, part: &mut Datum<'static>, ty: PgType) -> SqlResult<()> {
        if !part.is_null() {
            *part = self.value(&String::from_utf8_lossy(part.bytes()?), ty)?;
        }
        Ok(())
    }

    /// The value of a field, which may be a name, or an array or a row with names.
    pub fn value(&self, text: &str, ty: PgType) -> SqlResult<Datum<'static>> {
        if !Named::is_within(ty) {
            return from_text(text, ty);
        }
        if let Some(element) = element_of(ty) {
            let texts = from_text(text, PgType::Array(Element::Text))?;
            let mut array = PgArray::from_bytes(texts.bytes()?, PgType::Text)?;
            array.items.iter_mut().try_for_each(|item| self.read(item, element))?;
            return array.datum(element);
        }
        if let Some(row) = RowType::in_type(ty) {
            let as_text = |(at, _)| (format!("text{at}"), PgType::Text);
            let fields = row.types().enumerate().map(as_text).collect();
            let (texts, _lease) = RowType::leased(RowDef::anonymous(fields));
            let mut fields = texts.unpack(from_text(text, texts.ty())?.bytes()?)?;
            fields.iter_mut().zip(row.types()).try_for_each(|(field, ty)| self.read(field, ty))?;
            return Ok(row.pack(&fields)?.into());
        }
        Named::of(ty).map_or_else(|| from_text(text, ty), |kind| self.one(kind, text))
    }
}
