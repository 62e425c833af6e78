//! Reads the values of `regclass` and its kin, which a file has as names.

use std::sync::Arc;

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::expressions::parts_of_name;
use quorate_catalog::names::objects::Objects;
use quorate_catalog::names::{Names, Path};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::type_oid;
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::relations::Named;
use quorate_types::simple::object_ids::{bytes_of, written_oid};
use quorate_types::text::from_text;
use quorate_types::{Element, PgType};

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
        let found = match parts_of_name(text)?.as_slice() {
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

    /// The value of a field, which is a name or an array of names.
    pub fn value(&self, kind: Named, text: &str, ty: PgType) -> SqlResult<Datum<'static>> {
        let Some(element) = element_of(ty) else { return self.one(kind, text) };
        let names = from_text(text, PgType::Array(Element::Text))?;
        let mut array = PgArray::from_bytes(names.bytes()?, PgType::Text)?;
        for item in array.items.iter_mut().filter(|item| !item.is_null()) {
            *item = self.one(kind, &String::from_utf8_lossy(item.bytes()?))?;
        }
        Ok(array.to_bytes(element)?.into())
    }
}
