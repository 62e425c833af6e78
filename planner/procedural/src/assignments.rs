//! Stores values in variables, in their fields and in their elements.

use std::sync::Arc;

use quorate_bind::Declared;
use quorate_bind::tree::OutColumn;
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::memory::Ledger;
use quorate_types::{PgType, RowType, watchdog};

use crate::activation::Activation;
use crate::domains::Origin;
use crate::program::{QueryId, Step, Target, TypeSource, VariableId};
use crate::values::{Content, Typed, Value, field_of, record_of};

/// The size from which a value makes the memory of all variables count.
const LARGE_BYTES: usize = 32 << 10;

/// The depth of calls beyond which their inputs count, and their variables in small steps.
const SHALLOW_DEPTH_MAX: u16 = 16;

/// The most elements of an array, as in PostgreSQL.
const ELEMENTS_MAX: usize = (1 << 27) - 1;

/// The place of an element. An array of one dimension grows to have it.
fn place_in(array: &mut PgArray, subscripts: &[i32]) -> SqlResult<usize> {
    let out_of_range = |message| Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    if subscripts.contains(&i32::MAX) {
        let message = format!("array lower bound is too large: {}", i32::MAX);
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    if array.dimensions.is_empty() {
        (array.dimensions, array.items) =
            (subscripts.iter().map(|first| (1, *first)).collect(), vec![Datum::Null]);
    }
    if let ([(length, lower)], [subscript]) = (array.dimensions.as_mut_slice(), subscripts) {
        let upper = lower.saturating_add(*length - 1);
        let (first, last) = ((*lower).min(*subscript), upper.max(*subscript));
        let count = first.abs_diff(last) as usize + 1;
        if count > ELEMENTS_MAX {
            return Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("array size exceeds the maximum allowed ({ELEMENTS_MAX})"),
            ));
        }
        watchdog::reserve(count * size_of::<Datum<'_>>());
        array.items.splice(..0, vec![Datum::Null; first.abs_diff(*lower) as usize]);
        array.items.resize(count, Datum::Null);
        (*length, *lower) = (last - first + 1, first);
    }
    if array.dimensions.len() != subscripts.len() {
        return out_of_range("wrong number of array subscripts");
    }
    let mut place = 0;
    for ((length, lower), subscript) in array.dimensions.iter().zip(subscripts) {
        if subscript < lower || subscript.abs_diff(*lower) >= length.unsigned_abs() {
            return out_of_range("array subscript out of range");
        }
        place = place * length.unsigned_abs() as usize + subscript.abs_diff(*lower) as usize;
    }
    Ok(place)
}

impl Activation {
    /// Counts the memory of the variables after one got a value of this size.
    #[inline]
    pub fn charge_for(&mut self, bytes: usize) -> SqlResult<()> {
        if bytes < LARGE_BYTES {
            return Ok(());
        }
        let total = self.values.iter().map(Value::bytes).sum();
        let is_deep = self.nesting.depth > SHALLOW_DEPTH_MAX;
        let open = if is_deep { Ledger::nested_memory } else { Ledger::working_memory };
        self.charge.get_or_insert_with(|| open(Ledger::shared())).set(total)
    }

    /// Counts the inputs of a deep call. The watchdog forgets them whenever the statement waits.
    pub fn charge_inputs(&mut self) -> SqlResult<()> {
        if self.nesting.depth <= SHALLOW_DEPTH_MAX {
            return Ok(());
        }
        let bytes = self.values.iter().map(Value::bytes).sum();
        self.charge_for(bytes)
    }

    pub async fn assign(&mut self, target: &Target, value: QueryId) -> SqlResult<()> {
        let compiled = Arc::clone(&self.compiled);
        let wanted = Some(&compiled.declared[target.variable]).filter(|_| target.path.is_empty());
        // The value's own type tells whether its fields must be checked.
        let wanted = wanted.filter(|_| compiled.domain_fields[target.variable].is_empty());
        let is_record = wanted.is_some_and(|declared| declared.ty == PgType::Unknown);
        let evaluated = self.evaluate(value, wanted).await?;
        let origin = is_record.then(|| self.origin_of(value)).flatten();
        self.store(target, evaluated).await?;
        self.origins.extend(origin.map(|origin| (target.variable, origin)));
        Ok(())
    }

    /// Gives a variable without a default its first value.
    pub async fn clear(&mut self, variable: VariableId) -> SqlResult<()> {
        let declared = &self.compiled.declared[variable];
        self.values[variable] = Value::null(declared.ty);
        match declared.domain {
            Some(_) => Box::pin(self.store(&variable.into(), (Datum::Null, PgType::Text))).await,
            None => Ok(()),
        }
    }

    /// Checks the fields of a variable's new row against their domains. An outer join may have put
    /// NULL into a table's column, which passes as in PostgreSQL.
    async fn check_fields(
        &mut self,
        variable: VariableId,
        row: &Value,
        of: &[OutColumn],
    ) -> SqlResult<()> {
        let Content::Fields(values) = &row.content else { return Ok(()) };
        let compiled = Arc::clone(&self.compiled);
        for (place, field) in &compiled.domain_fields[variable] {
            let value = values.get(*place).cloned().unwrap_or(Datum::Null);
            if !value.is_null() || of.get(*place).is_none_or(|column| column.table_oid == 0) {
                Box::pin(self.converted((value, field.ty), field)).await?;
            }
        }
        Ok(())
    }

    fn put(&mut self, variable: VariableId, value: Value) -> SqlResult<()> {
        let declared = &self.compiled.program.variables[variable];
        if declared.is_not_null && matches!(value.content, Content::Scalar(Datum::Null)) {
            let message = format!(
                "null value cannot be assigned to variable \"{}\" declared NOT NULL",
                declared.name
            );
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        if !self.origins.is_empty() && self.compiled.declared[variable].ty == PgType::Unknown {
            self.origins.retain(|(known, _)| *known != variable);
        }
        let bytes = value.bytes();
        self.values[variable] = value;
        self.charge_for(bytes)
    }

    pub async fn store(
        &mut self,
        Target { variable, path }: &Target,
        (value, from): Typed,
    ) -> SqlResult<()> {
        let (compiled, ty) = (Arc::clone(&self.compiled), self.values[*variable].ty);
        let (declared, name) =
            (&compiled.declared[*variable], &compiled.program.variables[*variable].name);
        let new = match path.as_slice() {
            [Step::Field(field), rest @ ..] if declared.domain.is_none() => {
                let row = RowType::in_type(ty).ok_or_else(|| match ty {
                    PgType::Unknown => Declared::not_assigned(name),
                    _ => SqlError::syntax(format!("\"{name}.{field}\" is not a known variable")),
                })?;
                let (place, ty) = field_of(row, field, name)?;
                let value = match rest {
                    [] => self.converted((value, from), &ty.into()).await?,
                    _ => {
                        Box::pin(self.updated(
                            (self.values[*variable].datum(Some(place))?, ty),
                            rest,
                            (value, from),
                        ))
                        .await?
                    }
                };
                let value = match self.domain_field(*variable, place) {
                    Some(field) => self.converted((value, ty), &field).await?,
                    None => value,
                };
                let bytes = value.length();
                self.values[*variable].fields_mut(row)[place] = value;
                return self.charge_for(bytes);
            }
            [_, ..] => {
                let whole = Box::pin(self.updated(
                    (self.values[*variable].datum(None)?, ty),
                    path,
                    (value, from),
                ))
                .await?;
                Value::new(self.converted((whole, ty), declared).await?, ty)?
            }
            [] if declared.ty != PgType::Unknown => {
                Value::new(self.converted((value, from), declared).await?, declared.ty)?
            }
            [] if RowType::in_type(from).is_some()
                || compiled.program.variables[*variable].ty == TypeSource::Any =>
            {
                Value::new(value, from)?
            }
            [] if value.is_null() => Value::null(ty),
            [] => {
                return Err(SqlError::new(
                    SqlState::DATATYPE_MISMATCH,
                    "cannot assign non-composite value to a record variable",
                ));
            }
        };
        if from != declared.ty {
            self.check_fields(*variable, &new, &[]).await?;
        }
        self.put(*variable, new)
    }

    /// A value in which the part at a path is replaced.
    async fn updated(
        &mut self,
        (whole, ty): Typed,
        path: &[Step],
        part: Typed,
    ) -> SqlResult<Datum<'static>> {
        let take = |value: &mut Datum<'static>| std::mem::replace(value, Datum::Null);
        match (path, RowType::in_type(ty), element_of(ty)) {
            ([], ..) => self.converted(part, &ty.into()).await,
            ([Step::Field(field), rest @ ..], Some(row), _) => {
                let ((place, ty), mut whole) =
                    (field_of(row, field, "record")?, Value::new(whole, row.ty())?);
                let old = take(&mut whole.fields_mut(row)[place]);
                whole.fields_mut(row)[place] =
                    Box::pin(self.updated((old, ty), rest, part)).await?;
                whole.datum(None)
            }
            ([Step::Subscripts(all), rest @ ..], _, Some(element)) => {
                let mut subscripts = Vec::new();
                for subscript in all {
                    let null = |_| {
                        SqlError::new(
                            SqlState::NULL_VALUE_NOT_ALLOWED,
                            "array subscript in assignment must not be null",
                        )
                    };
                    subscripts.push(
                        i32::try_from(
                            self.value_as(*subscript, PgType::Int4).await?.int().map_err(null)?,
                        )
                        .unwrap_or(i32::MAX),
                    );
                }
                let mut array = if whole.is_null() {
                    PgArray::of(Vec::new())
                } else {
                    PgArray::from_bytes(whole.bytes()?, element)?
                };
                let place = place_in(&mut array, &subscripts)?;
                array.items[place] =
                    Box::pin(self.updated((take(&mut array.items[place]), element), rest, part))
                        .await?;
                array.datum(element)
            }
            _ if ty == PgType::Jsonb => {
                Err(SqlError::unsupported("assigning to a subscript of jsonb")
                    .with_hint("Use jsonb_set."))
            }
            _ => Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("cannot assign to a part of type {}", ty.sql_name()),
            )),
        }
    }

    /// Whether a list of targets is one row or record, which takes all values of a row.
    fn row_target(&self, targets: &[Target]) -> Option<(VariableId, Option<RowType>)> {
        let [Target { variable, path }] = targets else { return None };
        let ty = self.compiled.declared[*variable].ty;
        (path.is_empty() && (ty == PgType::Unknown || RowType::in_type(ty).is_some()))
            .then(|| (*variable, RowType::in_type(ty)))
    }

    /// Stores the values of a row. Targets without a value become NULL.
    pub async fn store_row(
        &mut self,
        targets: &[Target],
        values: Vec<Typed>,
        of: &Arc<[OutColumn]>,
    ) -> SqlResult<()> {
        match self.row_target(targets) {
            Some((variable, row)) => {
                let has_domains = row.is_none() && of.iter().any(|column| column.domain.is_some());
                let row = row.map_or_else(|| record_of(of), Ok)?;
                let is_missing = values.is_empty();
                let content = Content::Fields(self.fields(values, row).await?);
                let value = Value { ty: row.ty(), content };
                if !is_missing {
                    let compiled = Arc::clone(&self.compiled);
                    let declared = &compiled.declared[variable];
                    if declared.domain.is_some() {
                        Box::pin(self.converted((value.datum(None)?, value.ty), declared)).await?;
                    }
                    self.check_fields(variable, &value, of).await?;
                }
                self.put(variable, value)?;
                self.origins.extend(has_domains.then(|| (variable, Origin::Query(Arc::clone(of)))));
                Ok(())
            }
            None => self.store_each(targets, values).await,
        }
    }

    pub async fn store_each(&mut self, targets: &[Target], values: Vec<Typed>) -> SqlResult<()> {
        let mut values = values.into_iter();
        for target in targets {
            self.store(target, values.next().unwrap_or((Datum::Null, PgType::Text))).await?;
        }
        Ok(())
    }
}
