//! The names that are visible at a place in a query.

use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::simple::composite::RowDef;
use quorate_types::{PgType, RowType};

use super::items::{Attribute, Item, Level, Place, ambiguous};
use super::{Binder, error};
use crate::tree::{Expr, Kind};

impl Binder<'_> {
    /// Runs `bind` in a new query level.
    pub(super) fn in_level<T>(
        &mut self,
        place: Place,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.levels.push(Level { place, ..Level::default() });
        let bound = bind(self);
        self.levels.pop();
        bound
    }

    /// Runs `bind` for another clause of the current query.
    pub(super) fn in_place<T>(
        &mut self,
        place: Place,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let before = std::mem::replace(&mut self.level().place, place);
        let bound = bind(self);
        self.level().place = before;
        bound
    }

    pub(super) fn level(&mut self) -> &mut Level {
        self.levels.last_mut().expect("expressions are bound within a level")
    }

    /// Records that the columns of an item are those of the current query's rows.
    pub(super) fn adopt(&mut self, item: Item) -> Item {
        let level = self.levels.len() - 1;
        for column in item.columns.iter().filter_map(|attribute| attribute.expr.as_column()) {
            self.facts[column.index()].level = level;
        }
        item
    }

    /// The value of a column. This is the only way to a stored column, and records the privilege.
    pub(super) fn read(&mut self, attribute: &Attribute) -> Expr {
        if let Some((access, column)) = attribute.guard {
            self.accesses[access].read(column);
        }
        attribute.expr.clone()
    }

    pub(super) fn open_levels(&self) -> impl Iterator<Item = &Level> {
        self.levels[self.reader.first_level..].iter().rev().filter(|level| !level.is_sealed)
    }

    /// The column of an unqualified name, in the innermost query that has one.
    pub(super) fn find_column(&self, name: &str) -> SqlResult<Option<Attribute>> {
        self.open_levels().find_map(|level| Self::column_in(level, name).transpose()).transpose()
    }

    pub(super) fn column_in(level: &Level, name: &str) -> SqlResult<Option<Attribute>> {
        let mut found = None;
        for item in level.items.iter().filter(|item| !item.is_joined) {
            if let Some(attribute) = item.find(name)?
                && found.replace(attribute).is_some()
            {
                return ambiguous(name);
            }
        }
        Ok(found.cloned())
    }

    /// The item of a name with up to three parts.
    pub(super) fn find_item(&self, name: &[String]) -> SqlResult<Option<&Item>> {
        let (schema, table) = match name {
            [table] => (None, table),
            [schema, table] => (Some(schema), table),
            [database, schema, table] => {
                (self.check_database(database, name).map(|()| Some(schema))?, table)
            }
            _ => return Err(SqlError::syntax("improper qualified name (too many dotted names)")),
        };
        let is_it = |item: &&Item| {
            item.name.as_ref() == Some(table)
                && schema.is_none_or(|schema| item.schema.as_ref() == Some(schema))
        };
        for level in self.open_levels() {
            let mut found = level.items.iter().filter(is_it);
            match (found.next(), found.next()) {
                (None, _) => {}
                (one, None) => return Ok(one),
                _ => {
                    return error(
                        SqlState::AMBIGUOUS_ALIAS,
                        format!("table reference \"{table}\" is ambiguous"),
                    );
                }
            }
        }
        Ok(None)
    }

    pub(super) fn item(&self, name: &[String]) -> SqlResult<&Item> {
        self.find_item(name)?.ok_or_else(|| {
            let table = name.last().map_or("", String::as_str);
            let mut items = self.levels.iter().flat_map(|level| &level.items);
            let message = match items.any(|item| {
                [&item.name, &item.hidden_name].iter().any(|name| name.as_deref() == Some(table))
            }) {
                true => format!("invalid reference to FROM-clause entry for table \"{table}\""),
                false => format!("missing FROM-clause entry for table \"{table}\""),
            };
            SqlError::new(SqlState::UNDEFINED_TABLE, message).about(Mention::Qualifier, table)
        })
    }

    /// The value of a name: a column, or the whole row of an item.
    pub(super) fn named_value(&mut self, name: &[String]) -> SqlResult<Expr> {
        let Some((last, qualifier)) = name.split_last() else {
            return Err(SqlError::internal("a name without parts"));
        };
        if let Some(value) = self.variable(name)? {
            return Ok(value);
        }
        let found = match qualifier {
            [] => self.find_column(last)?,
            _ => self.item(qualifier)?.find(last)?.cloned(),
        };
        if let Some(column) = found {
            return Ok(self.read(&column));
        }
        if last == super::versions::NAME
            && let Some(version) = self.row_version(qualifier)?
        {
            return Ok(version);
        }
        if ["ctid", "xmin", "xmax", "cmin", "cmax"].contains(&last.as_str())
            && self.open_levels().any(|level| !level.items.is_empty())
        {
            return Err(SqlError::unsupported(format_args!("the system column {last}")));
        }
        if !qualifier.is_empty() {
            if self.context.catalog.has_routines() {
                let row = self.whole_row(&self.item(qualifier)?.clone())?;
                if let Some(call) = self.called_as_column(last, row)? {
                    return Ok(call);
                }
            }
            let table = &qualifier[qualifier.len() - 1];
            return Err(SqlError::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column {table}.{last} does not exist"),
            )
            .about(Mention::QualifiedColumn, &format!("{table}.{last}")));
        }
        match self.find_item(name)?.cloned() {
            Some(item) => self.whole_row(&item),
            None if self.level().place.name == super::stored::DEFAULT => error(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use column reference in DEFAULT expression",
            ),
            None => Err(SqlError::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{last}\" does not exist"),
            )
            .about(Mention::Name, last)),
        }
    }

    pub(super) fn whole_row(&mut self, item: &Item) -> SqlResult<Expr> {
        if let Some(value) = &item.value {
            return Ok(value.clone());
        }
        let fields = item
            .columns
            .iter()
            .map(|attribute| (attribute.name.clone(), self.read(attribute)))
            .collect();
        let is_named = |ty: &RowType| {
            ty.has_names(item.columns.iter().map(|attribute| attribute.name.as_str()))
        };
        let row = match item.row_type.filter(is_named) {
            Some(ty) => self.row_of_type(fields, ty, false)?,
            None => self.row(fields)?,
        };
        let Some(presence) = item.presence else { return Ok(row) };
        let ty = row.ty;
        let is_missing = self.column(presence).is_null();
        Ok(Expr::new(Kind::Case, ty, vec![is_missing, Expr::null(ty), row]))
    }

    /// Gives the whole row of a table its type back if an alias has renamed the columns. A
    /// function sees the table's names.
    pub(super) fn as_table_row(&mut self, value: Expr, name: &[String]) -> SqlResult<Expr> {
        let found = RowType::in_type(value.ty)
            .filter(|row| row.is_anonymous() && matches!(value.kind, Kind::Row | Kind::Case));
        let Some(found) = found else { return Ok(value) };
        match self.find_item(name).ok().flatten().and_then(|item| item.row_type) {
            Some(ty) if ty.types().eq(found.types()) => self.convert(value, ty.ty(), false),
            _ => Ok(value),
        }
    }

    /// A composite value of an anonymous type.
    pub(super) fn row(&mut self, fields: Vec<(String, Expr)>) -> SqlResult<Expr> {
        let ty = |expr: &Expr| {
            if expr.ty == PgType::Unknown { PgType::Text } else { expr.ty.without_modifier() }
        };
        let types: Vec<_> = fields.iter().map(|(name, value)| (name.clone(), ty(value))).collect();
        let collations = fields.iter().map(|(_, value)| self.kept_collation(value).bytewise());
        let def = RowDef::anonymous(types).with_collations(collations);
        let ty = self.leased_type(def)?;
        self.row_of_type(fields, ty, false)
    }

    fn leased_type(&mut self, def: RowDef) -> SqlResult<RowType> {
        RowType::check(&def.fields)?;
        let Some(leases) = &mut self.leases else { return Ok(RowType::of(def)) };
        let (row, lease) = RowType::leased(def);
        leases.extend(lease);
        Ok(row)
    }

    pub(super) fn row_of_type(
        &mut self,
        fields: Vec<(String, Expr)>,
        ty: RowType,
        is_explicit: bool,
    ) -> SqlResult<Expr> {
        let field = |((_, value), ty)| self.converted_field(value, ty, is_explicit);
        let args = fields.into_iter().zip(ty.types()).map(field).collect::<SqlResult<_>>()?;
        Ok(Expr::new(Kind::Row, ty.ty(), args))
    }
}
