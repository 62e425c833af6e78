//! The objects that a stored text names, and where it names them.

use quorate_catalog::references::{Form, Reference, Text};
use quorate_catalog::{ColumnDef, ObjectId, object_name};
use quorate_syntax::byte_at;
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::error::SqlResult;
use quorate_types::full_name::local;
use sqlparser::ast;

use super::Binder;
use super::items::{Attribute, Item, Place};
use crate::tree::{Expr, Kind, Offset};

/// The byte offset of a name.
pub(super) fn offset_of(name: &ast::ObjectName) -> Option<usize> {
    Some(byte_at(name.0.first()?.as_ident()?.span.start))
}

impl Binder<'_> {
    /// Binds a stored text, and returns its references.
    pub fn references(mut self, sql: &str, text: Text<'_>) -> SqlResult<Vec<Reference>> {
        self.references = Some(Vec::new());
        match text {
            Text::Query(reads) => {
                self.reader.known.clone_from(reads);
                self.typed_query(&*quorate_syntax::tree::query(sql)?)?;
            }
            Text::Expression { table, columns, ty } => {
                self.in_level(Place::stored("a definition"), |binder| {
                    let mut attribute = |own: &ColumnDef| {
                        Attribute::new(
                            &own.name,
                            Expr::column(binder.new_column(&own.name, own.ty), own.ty),
                        )
                    };
                    let item = Item::new(
                        Some(local(table).to_owned()),
                        columns.iter().map(&mut attribute).collect(),
                    );
                    binder.level().items.push(item);
                    let value = binder.expr(&quorate_syntax::tree::expression(sql)?)?;
                    binder.convert(value, ty.unwrap_or(PgType::Unknown), false).map(drop)
                })?
            }
        }
        Ok(self.references.unwrap_or_default())
    }

    /// Whether references are wanted for the text that is being bound.
    fn records(&self) -> bool {
        self.references.is_some() && !self.reader.is_stored
    }

    pub(super) fn note(&mut self, at: Option<usize>, id: Option<ObjectId>, form: Form) {
        if let (true, Some(at), Some(id), Some(all)) =
            (self.records(), at, id, &mut self.references)
            && all.iter().all(|own| own.at != at)
        {
            all.push(Reference { at, id, form });
        }
    }

    /// Notes a type, or the type of its elements, if it is a user's.
    pub(super) fn note_type(&mut self, ty: &ast::DataType) {
        match ty {
            ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(inner, _)) => {
                self.note_type(inner)
            }
            ast::DataType::Custom(name, _)
                if self.records()
                    && let Ok(full) = self.with_names(|| object_name(name)) =>
            {
                let catalog = self.context.catalog;
                let relation = || {
                    catalog.table(&full).map(|own| own.id).or_else(|| Some(catalog.view(&full)?.id))
                };
                self.note(
                    offset_of(name),
                    catalog.user_type(&full).map(|own| own.id).or_else(relation),
                    Form::Type,
                );
            }
            _ => {}
        }
    }

    /// A literal without a type remembers its place, since only its type will tell what it names.
    pub(super) fn placed(&self, mut literal: Expr, written: &ast::ValueWithSpan) -> Expr {
        if self.records()
            && literal.ty == PgType::Unknown
            && literal.as_const().is_some_and(|own| !own.is_null())
        {
            literal.args.push(Expr::new(
                Kind::Written(Offset(byte_at(written.span.start))),
                PgType::Unknown,
                Vec::new(),
            ));
        }
        literal
    }

    /// Notes what a literal names, now that it has become a constant of some type.
    pub(super) fn note_literal(&mut self, literal: &Expr, value: &Expr) {
        let Some(Kind::Written(Offset(at))) = literal.args.first().map(|own| &own.kind) else {
            return;
        };
        let (catalog, element) = (self.context.catalog, element_of(value.ty));
        match element.unwrap_or(value.ty) {
            PgType::RegClass if element.is_none() => {
                let oid = value.as_const().and_then(|own| u32::try_from(own.int().ok()?).ok());
                let id =
                    oid.and_then(ObjectId::of_oid).filter(|id| catalog.name_by_id(*id).is_some());
                self.note(Some(*at), id, Form::Quoted);
            }
            ty @ PgType::Enum(_) => {
                let id = catalog
                    .types()
                    .find(|own| own.domain().is_none() && own.ty() == ty)
                    .map(|own| own.id);
                self.note(
                    Some(*at),
                    id,
                    if element.is_some() { Form::Labels } else { Form::Label },
                );
            }
            _ => {}
        }
    }
}
