//! The operators and casts of users.
//!
//! No operator of a user takes types that a built-in one of its symbol takes, so the two
//! compete only for operands that are converted, such as a literal. A stored text names its
//! operators, and has the function of a cast in its place, so a later `CREATE` or `DROP` cannot
//! change its meaning.

use quorate_catalog::ObjectId;
use quorate_catalog::built_in::{PG_OPERATOR, Row};
use quorate_catalog::listed::ListedDef;
use quorate_catalog::listed::operators::{Cast, Operator};
use quorate_catalog::roles::{On, Rights};
use quorate_catalog::routines::RoutineType;
use quorate_catalog::routines::aggregates::SupportFunction;
use quorate_functions::cast::Context;
use quorate_functions::registry::Overload;
use quorate_functions::resolve::common::{Choice, choose};
use quorate_functions::resolve::undefined_operator;
use quorate_syntax::objects::parts_of_operator;
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::{PgType, RowType, Simple};
use sqlparser::ast::BinaryOperator;

use super::Binder;
use super::overloads::{Arguments, chosen};
use super::precedence::{beats_built_in_operators, operands_of, takes};
use crate::tree::Expr;

/// The operators that a written one may stand for.
pub(super) type Candidates<'c> = Vec<(&'c ListedDef, &'c Operator)>;

/// Whether a built-in operator takes values of these types. An unknown one fits every type.
/// Those of `intarray` do not count, because databases without it define their own.
pub fn has_operator(symbol: &str, operands: &[PgType]) -> bool {
    let fits = |row: Row| {
        let sides = operands_of(row);
        sides.len() == operands.len() && sides.iter().zip(operands).all(|(to, ty)| takes(*to, *ty))
    };
    PG_OPERATOR.named(symbol).filter(|row| row.extension() != Some("intarray")).any(fits)
}

fn positional(values: &[Expr]) -> Arguments {
    Arguments { positional: values.to_vec(), named: Vec::new(), is_variadic: false }
}

fn is_unresolved(error: &SqlError) -> bool {
    [SqlState::UNDEFINED_FUNCTION, SqlState::AMBIGUOUS_FUNCTION].contains(&error.sqlstate)
}

fn cast_of_elements() -> SqlError {
    SqlError::unsupported("a user's cast of the elements of an array")
        .with_hint("Cast each element, and make the array of the results.")
}

impl<'a> Binder<'a> {
    /// Whether the text that is bound may mean objects which it does not name. A subscription casts
    /// from text to read its values.
    fn looks_up(&self) -> bool {
        !self.reader.is_resolved && !self.purpose.replicates
    }

    /// The operators of a symbol along the search path.
    pub(super) fn operators_named(&self, symbol: &str) -> Candidates<'a> {
        let catalog = self.context.catalog;
        if !self.looks_up() || catalog.operators().next().is_none() {
            return Vec::new();
        }
        let name = QualifiedName::unqualified(symbol);
        let mut all = catalog.visible_operators(&name, &self.reader.path);
        all.retain(|(def, operator)| !self.is_behind_extension(def, operator));
        all
    }

    /// Whether an extension in an earlier schema of the path has an operator for the same values.
    fn is_behind_extension(&self, def: &ListedDef, operator: &Operator) -> bool {
        let catalog = self.context.catalog;
        let oid_of = |ty: &RoutineType| ty.values(catalog).ok().flatten().map(|ty| ty.oid());
        let hides = |row: Row| {
            let sides = operands_of(row).into_iter().map(Some);
            row.extension().is_some()
                && sides.eq(operator.operands.iter().map(oid_of))
                && self.names().comes_first(row.extension(), def.name.schema()) == Some(true)
        };
        PG_OPERATOR.named(&operator.symbol).any(hides)
    }

    /// The operators that a binary or prefix operator may stand for.
    pub(super) fn operators_of(&self, op: &BinaryOperator, symbol: &str) -> Candidates<'a> {
        let catalog = self.context.catalog;
        let BinaryOperator::PGCustomBinaryOperator(written) = op else {
            return self.operators_named(symbol);
        };
        match &parts_of_operator(written)[..] {
            [symbol] => self.operators_named(symbol),
            [schema, symbol] if self.looks_up() => {
                catalog.visible_operators(&QualifiedName::new(schema, symbol), &[])
            }
            parts => Vec::from_iter(catalog.stored_operator(parts)),
        }
    }

    /// The types to which an operator converts these operands, if it can take them.
    fn wanted_by(&self, operator: &Operator, operands: &[Expr]) -> Option<Vec<PgType>> {
        let catalog = self.context.catalog;
        match &operator.function {
            SupportFunction::Routine(id) if operator.operands.len() == operands.len() => {
                let def = catalog.routine_by_id(*id)?;
                Some(chosen(&[def], ("", &positional(operands)), catalog).ok()??.wanted)
            }
            _ => operator.operands.iter().map(|ty| ty.values(catalog).ok()?).collect(),
        }
    }

    /// The user's operator that fits the operands best, and whether it also fits them better than
    /// the built-in ones.
    fn best_operator(
        &self,
        candidates: &Candidates<'a>,
        operands: &[Expr],
    ) -> Option<(&'a ListedDef, &'a Operator, bool)> {
        let mut overloads: Vec<(Overload, (&ListedDef, &Operator))> = Vec::new();
        for candidate in candidates {
            let wanted = self.wanted_by(candidate.1, operands);
            let is_new =
                |args: &Vec<PgType>| overloads.iter().all(|(known, _)| known.args != *args);
            let overload =
                wanted.filter(is_new).map(|args| Overload { args, ret: PgType::Unknown });
            overloads.extend(overload.map(|overload| (overload, *candidate)));
        }
        let args =
            Vec::from_iter(operands.iter().filter(|_| !overloads.is_empty()).map(Expr::as_arg));
        let Choice::One(best) = choose(&args, true, overloads.iter().map(|(overload, _)| overload))
        else {
            return None;
        };
        let given = operands.iter().map(|value| value.ty.without_modifier());
        let (def, operator) = overloads.iter().find(|(overload, _)| overload == best)?.1;
        let wins = given.eq(best.args.iter().copied())
            || beats_built_in_operators(self.context.catalog, operator, &positional(operands));
        Some((def, operator, wins))
    }

    /// Whether a binary operator means one of a user, or needs a user's implicit cast.
    pub(super) fn needs_users_code(
        &self,
        candidates: &Candidates<'a>,
        symbol: &str,
        operands: [&Expr; 2],
    ) -> bool {
        let is_cast = |value: &&Expr| self.casts_of(value.ty, Context::Implicit).next().is_some();
        let best = match candidates.is_empty() {
            true => None,
            false => self.best_operator(candidates, &operands.map(Expr::clone)),
        };
        matches!(best, Some((_, _, true)))
            || (best.is_some() || operands.iter().any(is_cast))
                && !has_operator(symbol, &operands.map(|value| value.ty))
    }

    /// The call of a user's operator, or else what `built_in` makes of the operands.
    pub(super) fn operation(
        &mut self,
        candidates: &Candidates<'a>,
        operands: Vec<Expr>,
        built_in: impl Fn(&mut Self, Vec<Expr>) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        self.with_implicit_casts(operands, |binder, operands| {
            let Some((def, operator, wins)) = binder.best_operator(candidates, &operands) else {
                return built_in(binder, operands);
            };
            match (!wins).then(|| built_in(binder, operands.clone())) {
                Some(Err(error)) if is_unresolved(&error) => {}
                Some(result) => return result,
                None => {}
            }
            binder.require_schema_of(def);
            binder.used_operator = Some(def.id);
            binder.call_behind(&operator.function, &operator.operands, operands)
        })
    }

    /// Naming an operator needs `USAGE` on its schema.
    fn require_schema_of(&mut self, def: &ListedDef) {
        self.require_name(def.id.oid());
        let schema = self.context.catalog.schema_object(def.name.schema());
        if !self.reader.is_stored
            && let Ok(On::Object(id) | On::Public(id)) = schema
        {
            self.require(id, Rights::USAGE, None);
        }
    }

    /// A prefix operator that sqlparser has no node for.
    pub(super) fn prefix_operation(
        &mut self,
        op: &BinaryOperator,
        symbol: &str,
        operand: Expr,
    ) -> SqlResult<Expr> {
        self.operation(&self.operators_of(op, symbol), vec![operand], |binder, operands| {
            match binder.is_listed_operator(symbol, &[&operands[0]]) {
                true => binder.listed_operator(symbol, operands),
                false => Err(undefined_operator(symbol, &[operands[0].as_arg()])),
            }
        })
    }

    /// Calls the function of an operator or a cast. Its user must be allowed to execute it.
    fn call_behind(
        &mut self,
        function: &SupportFunction,
        types: &[RoutineType],
        values: Vec<Expr>,
    ) -> SqlResult<Expr> {
        let catalog = self.context.catalog;
        let id: ObjectId = match function {
            SupportFunction::Routine(id) => *id,
            SupportFunction::BuiltIn(name) => {
                let converted = |(value, ty): (Expr, &RoutineType)| {
                    self.convert(value, ty.values(catalog)?.unwrap_or(PgType::Unknown), false)
                };
                let values: Vec<Expr> =
                    values.into_iter().zip(types).map(converted).collect::<SqlResult<_>>()?;
                self.require_implied(name, &values, None);
                return self.named_call(name, values);
            }
        };
        Ok(self.call_by_id(id, &positional(&values), None)?.0)
    }

    /// The casts of users that apply to a type in a context.
    fn casts_of(&self, ty: PgType, context: Context) -> impl Iterator<Item = &'a Cast> + use<'a> {
        let source = self.looks_up().then_some(ty);
        let all = self.context.catalog.casts().map(|(_, cast)| cast);
        all.filter(move |cast| {
            cast.applies_in(context)
                && source.is_some_and(|ty| RoutineType::of(ty.uncollated()) == cast.types[0])
        })
    }

    /// The cast of a user that converts a value to a type.
    ///
    /// # Errors
    /// `0A000` if one would have to convert the elements of an array.
    pub(super) fn user_cast(
        &self,
        value: &Expr,
        to: PgType,
        context: Context,
    ) -> SqlResult<Option<&'a Cast>> {
        let between = |(from, to): (PgType, PgType)| {
            self.casts_of(from, context)
                .find(|cast| RoutineType::of(to.uncollated()) == cast.types[1])
        };
        let found = between((value.ty, to));
        if found.is_none() && element_of(value.ty).zip(element_of(to)).and_then(between).is_some() {
            return Err(cast_of_elements());
        }
        Ok(found)
    }

    /// Refuses an item of `ARRAY[…]::type` that the cast of a user would convert.
    pub(super) fn refuse_cast_of_part(&self, item: &Expr, to: PgType) -> SqlResult<()> {
        self.user_cast(item, to, Context::Explicit)?.map_or(Ok(()), |_| Err(cast_of_elements()))
    }

    /// Applies the cast of a user that an assignment would, if there is one.
    pub(super) fn assigned_by_user(&mut self, value: Expr, to: PgType) -> SqlResult<Expr> {
        match self.user_cast(&value, to, Context::Assignment)? {
            Some(cast) => self.apply_cast(cast, value),
            None => Ok(value),
        }
    }

    /// The assignment to an element, a slice or a field. The arguments are the whole, the new part
    /// and its place.
    pub(super) fn with_part(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<Expr> {
        let whole = args[0].ty;
        let part = match (name, whole) {
            ("pg_set_field", _) => RowType::in_type(whole).and_then(|row| {
                let def = row.def();
                let place = args[2].as_arg();
                let found = def.fields.iter().find(|field| Some(field.0.as_str()) == place.text());
                found.map(|field| field.1)
            }),
            ("pg_set_element", PgType::Array(element)) => Some(element.ty()),
            (_, PgType::Simple(Simple::Hstore)) => Some(PgType::Text),
            _ => Some(whole),
        };
        if let Some(part) = part {
            args[1] = self.assigned_by_user(std::mem::take(&mut args[1]), part)?;
        }
        self.call(name, args)
    }

    /// Converts an item of a row constructor to the type of its field.
    pub(super) fn converted_field(
        &mut self,
        value: Expr,
        to: PgType,
        is_explicit: bool,
    ) -> SqlResult<Expr> {
        let context = if is_explicit { Context::Explicit } else { Context::Assignment };
        let value = match self.user_cast(&value, to, context)? {
            Some(cast) => self.apply_cast(cast, value)?,
            None => value,
        };
        self.convert(value, to, is_explicit)
    }

    /// An operand of `||`, which casts a value to text if the other operand is one.
    pub(super) fn concatenated(&mut self, value: Expr, other: PgType) -> SqlResult<Expr> {
        let meets_text = other == PgType::Unknown || other.is_string();
        match self.user_cast(&value, PgType::Text, Context::Explicit)? {
            Some(cast) if meets_text && element_of(value.ty).is_none() => {
                self.apply_cast(cast, value)
            }
            _ => Ok(value),
        }
    }

    /// Converts a value to the target of a cast, without a modifier.
    pub(super) fn apply_cast(&mut self, cast: &Cast, value: Expr) -> SqlResult<Expr> {
        let to = cast.types[1].values(self.context.catalog)?.unwrap_or(PgType::Text);
        let value = match &cast.function {
            Some(function) => self.call_behind(function, &cast.types[..1], vec![value])?,
            None => self.cast(value, PgType::Text)?,
        };
        self.convert(value, to, true)
    }

    /// Binds a call. If nothing takes its values, tries each implicit cast of one of them.
    pub(super) fn with_implicit_casts(
        &mut self,
        values: Vec<Expr>,
        bind: impl Fn(&mut Self, Vec<Expr>) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        let of_value = |(place, value): (usize, &Expr)| {
            self.casts_of(value.ty, Context::Implicit).map(move |cast| (place, cast))
        };
        let casts = Vec::from_iter(values.iter().enumerate().flat_map(of_value));
        if casts.is_empty() {
            return bind(self, values);
        }
        let first = bind(self, values.clone());
        if !first.as_ref().is_err_and(is_unresolved) {
            return first;
        }
        for (place, cast) in casts {
            let accesses = self.accesses.len();
            let mut converted = values.clone();
            converted[place] = self.apply_cast(cast, values[place].clone())?;
            match bind(self, converted) {
                Err(error) if is_unresolved(&error) => self.accesses.truncate(accesses),
                result => return result,
            }
        }
        first
    }
}
