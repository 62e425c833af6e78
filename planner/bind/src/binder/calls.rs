//! Calls of functions, and the constructs of the grammar that stand for one.

use std::borrow::Cow;

use quorate_catalog::built_in::{PG_PROC, Row};
use quorate_catalog::names::is_temporary;
use quorate_catalog::routines::lookup::marked_overload;
use quorate_functions::call::Arg;
use quorate_functions::operators::{OperatorFunction, operator_of_function};
use quorate_functions::registry::{Code, REGISTRY, Signature};
use quorate_functions::resolve::{self, postgres};
use quorate_functions::session::{
    CHANGEABLE, CHANGED_SETTING, CURRENT_SETTING, CURRVAL, NEXTVAL, QUALIFIED_TYPE, RELATION_SIZES,
    SET_CONFIG, SETVAL,
};
use quorate_functions::{aggregates, names};
use quorate_syntax::lacking::refuse_present;
use quorate_syntax::names::folded;
use quorate_syntax::spelling::VARIADIC;
use quorate_types::array::{PgArray, array_of, element_of};
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::PUBLIC;
use quorate_types::{Moment, PgType, Reg, Simple};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr};

use super::casts::{is_assignable, type_called};
use super::collations::plain_array;
use super::expr::name_parts;
use super::literals::unknown;
use super::overloads::Arguments;
use super::parts::Call;
use super::search::CONFIG;
use super::sharing::share;
use super::{Binder, error};
use crate::tree::{CompareOp, Expr, Function, Kind, SetCall, SubqueryKind, WindowFunction};

const ANCESTORS: &str = "pg_partition_ancestors";

/// The one function whose record takes all its optional arguments.
const MAKE_INTERVAL: &str = "make_interval";

/// Functions that are operators of `jsonb`. Some drivers cannot send a `?`.
const OPERATORS: [(&str, &str); 8] = [
    ("jsonb_contains", "@>"),
    ("jsonb_contained", "<@"),
    ("jsonb_exists", "?"),
    ("jsonb_exists_any", "?|"),
    ("jsonb_exists_all", "?&"),
    ("jsonb_concat", "||"),
    ("jsonb_delete", "-"),
    ("jsonb_delete_path", "#-"),
];

/// The arguments of `ROW(…)`.
pub(super) fn row_arguments(call: &ast::Function) -> Option<&[FunctionArg]> {
    Call::of_keyword(call, "row").filter(|call| call.query.is_none()).map(|call| call.args)
}

/// The argument of an expression that is written like a call with one argument.
pub(super) fn argument_of<'e>(expr: &'e ast::Expr, word: &str) -> Option<Cow<'e, ast::Expr>> {
    let ast::Expr::Function(call) = expr else { return None };
    let call = Call::of_keyword(call, word)?;
    match (call.query, call.args) {
        (Some(query), _) => Some(Cow::Owned(ast::Expr::Subquery(Box::new(query.clone())))),
        (None, [FunctionArg::Unnamed(FunctionArgExpr::Expr(only))]) => Some(Cow::Borrowed(only)),
        (None, _) => None,
    }
}

/// The name of an argument, if it has one, and its value.
fn split_argument(arg: &FunctionArg) -> (Option<String>, Cow<'_, FunctionArgExpr>) {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::BinaryOp {
            left,
            op: ast::BinaryOperator::Assignment,
            right,
        })) if let ast::Expr::Identifier(name) = &**left => {
            (Some(folded(name)), Cow::Owned(FunctionArgExpr::Expr((**right).clone())))
        }
        FunctionArg::Unnamed(value) => (None, Cow::Borrowed(value)),
        FunctionArg::Named { name, arg, operator: _ } => (Some(folded(name)), Cow::Borrowed(arg)),
        FunctionArg::ExprNamed { name, arg, operator: _ } => {
            (Some(name.to_string()), Cow::Borrowed(arg))
        }
    }
}

fn missing_function(name: &str, args: &[Arg]) -> SqlError {
    match postgres::has(name, args) {
        true => postgres::refusal(name, args),
        false => resolve::undefined_function(name, args),
    }
}

/// Whether a name is that of a set-returning function.
pub(super) fn returns_set(name: &str) -> bool {
    REGISTRY.named(name).iter().any(|function| matches!(function.code, Code::Set(_)))
        || !REGISTRY.named(&format!("{}{name}", names::ROWS_OF)).is_empty()
}

/// Whether a built-in function of this name can be called, at least with some types.
pub fn has_function(name: &str) -> bool {
    const OF_THE_BINDER: [&str; 7] = [
        "pg_get_catalog_foreign_keys",
        "timeofday",
        "pg_get_keywords",
        "pg_partition_tree",
        "pg_show_all_settings",
        "set_limit",
        "xml_is_well_formed",
    ];
    !REGISTRY.named(name).is_empty()
        || returns_set(name)
        || aggregates::is_one(name)
        || super::aggregates::is_ordered_set(name)
        || WindowFunction::named(name).is_some()
        || operator_of_function(name).is_some()
        || OPERATORS.iter().any(|(function, _)| *function == name)
        || PgType::by_name(name).is_some()
        || name.starts_with("json") && name.contains("_record")
        || OF_THE_BINDER.contains(&name)
        || quorate_catalog::extensions::UNREGISTERED.contains(&name)
        || quorate_catalog::routines::built_in::named(name).next().is_some()
        || name == quorate_syntax::names::TXN_STATUS
}

impl Binder<'_> {
    /// The name of a function in the registry. The stored name of a user's routine is never one.
    pub(super) fn function_name(&self, name: &ast::ObjectName) -> SqlResult<String> {
        let parts = name_parts(name);
        match parts.as_slice() {
            [name] => Ok(name.clone()),
            [_, schema, name] if marked_overload(&parts).is_some() => {
                Ok(format!("{schema}.{name}"))
            }
            [.., schema, name] if schema == "pg_catalog" => Ok(name.clone()),
            [.., schema, name] if schema == PUBLIC && !postgres::knows(name) => Ok(name.clone()),
            [.., schema, name]
                if self.context.catalog.extension_of_call(schema, name).is_some() =>
            {
                Ok(name.clone())
            }
            _ => self.names().of_routine(&parts).map(|_| parts.join(".")),
        }
    }

    pub(super) fn function(&mut self, written: &ast::Function) -> SqlResult<Expr> {
        let call = &Call::of(written)?;
        let name = self.function_name(call.name)?;
        if row_arguments(written).is_some() {
            let fields = self.row_fields(&ast::Expr::Function(written.clone()))?;
            return self.numbered_row(fields.unwrap_or_default());
        }
        if let Some(query) = call.query {
            return match Call::of_keyword(written, "array") {
                Some(_) => self.single_column(query, SubqueryKind::Array),
                None => Err(SqlError::syntax("syntax error at or near \"SELECT\"")),
            };
        }
        if let Some(over) = call.over {
            return self.window_call(&name, call, over);
        }
        let is_built_in = aggregates::is_one(&name) || name == "grouping";
        if is_built_in || !call.within_group.is_empty() || self.names_aggregate(call.name) {
            return self.aggregate(&name, call);
        }
        let written = self.arguments(&name, call.args)?;
        if self.context.catalog.casts().next().is_none() {
            return self.scalar_call(name, call, written);
        }
        self.with_implicit_casts(written.positional.clone(), |binder, positional| {
            let named = written.named.clone();
            binder.scalar_call(name.clone(), call, Arguments { positional, named, ..written })
        })
    }

    /// A call of a function that is no aggregate.
    pub(super) fn scalar_call(
        &mut self,
        name: String,
        call: &Call<'_>,
        written: Arguments,
    ) -> SqlResult<Expr> {
        if let Some(value) = self.routine_call(call.name, &written, None)? {
            super::aggregates::refuse_clauses(&name, call)?;
            return match value.as_set_routine() {
                Some(_) => {
                    let rows = self.single(&name, value);
                    self.add_set(rows)
                }
                None => Ok(value),
            };
        }
        let is_variadic = written.is_variadic;
        let values = in_order(&name, written.positional, written.named)?;
        if WindowFunction::named(&name).is_some() {
            return error(
                SqlState::WRONG_OBJECT_TYPE,
                format!("window function {name} requires an OVER clause"),
            );
        }
        if super::aggregates::is_ordered_set(&name) && (name == "mode" || values.len() > 1) {
            let message = format!("WITHIN GROUP is required for ordered-set aggregate {name}");
            return error(SqlState::WRONG_OBJECT_TYPE, message);
        }
        let bound = match name.as_str() {
            _ if is_variadic => self.variadic(&name, values)?,
            _ if let Some(ty) = self.constructed_type(&name, call.name) => {
                self.constructed(ty, call.name, values)?
            }
            "coalesce" if !values.is_empty() => {
                let (values, ty) = self.unify("COALESCE", values)?;
                Expr::new(Kind::Coalesce, ty, values)
            }
            _ if returns_set(&name) => self.set_in_list(&name, values)?,
            _ => self.named_call(&name, values)?,
        };
        super::aggregates::refuse_clauses(&name, call).map(|()| bound)
    }

    /// The arguments of a call in a place where `VARIADIC` is not supported.
    pub(super) fn fixed_arguments(
        &mut self,
        function: &str,
        args: &[FunctionArg],
    ) -> SqlResult<Vec<Expr>> {
        self.arguments(function, args).and_then(|written| fixed(function, written))
    }

    pub(super) fn arguments(
        &mut self,
        function: &str,
        args: &[FunctionArg],
    ) -> SqlResult<Arguments> {
        let mut values = Vec::new();
        let mut named = Vec::new();
        let mut is_variadic = false;
        for (place, arg) in args.iter().enumerate() {
            let (name, value) = split_argument(arg);
            let value = match &*value {
                FunctionArgExpr::Expr(ast::Expr::Identifier(form))
                    if function == "normalize"
                        && place == 1
                        && form.value.to_uppercase().starts_with("NF") =>
                {
                    unknown(&form.value.to_uppercase())
                }
                FunctionArgExpr::Expr(argument @ ast::Expr::Identifier(name)) => {
                    let value = self.expr(argument)?;
                    self.as_table_row(value, &[folded(name)])?
                }
                FunctionArgExpr::Expr(argument) => self.expr(argument)?,
                FunctionArgExpr::QualifiedWildcard(name) => {
                    let row = self.starred_row(name)?;
                    self.as_table_row(row, &name_parts(name))?
                }
                FunctionArgExpr::Wildcard if args.len() == 1 => continue,
                _ => return Err(SqlError::syntax("syntax error at or near \"*\"")),
            };
            match name {
                Some(name) if name == VARIADIC && place + 1 == args.len() => {
                    is_variadic = true;
                    values.push(value);
                }
                Some(name) => named.push((name, value)),
                None if named.is_empty() => values.push(value),
                None => {
                    return Err(SqlError::syntax(
                        "positional argument cannot follow named argument",
                    ));
                }
            }
        }
        Ok(Arguments { positional: values, named, is_variadic })
    }

    /// A call of a scalar function by a name that SQL text has.
    pub(super) fn named_call(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<Expr> {
        match (name, args.as_slice()) {
            ("nullif", [_, _]) => self.collated_nullif(args),
            ("pg_set_element" | "pg_set_slice" | "pg_set_field", [_, _, _, ..]) => {
                self.with_part(name, args)
            }
            ("merge_action", []) => self.merge_action.clone().ok_or_else(|| {
                SqlError::syntax(
                    "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command",
                )
            }),
            (_, [_, _]) if let Some(function) = operator_of_function(name) => {
                self.operator_function(name, function, args)
            }
            _ if super::standard_json::is_question(name, &args) => self.json_question(name, args),
            ("pg_typeof", [value]) => {
                Ok(Expr::constant(Datum::Int(value.ty.oid().into()), PgType::RegType))
            }
            (_, [_, _])
                if let Some((_, symbol)) =
                    OPERATORS.iter().find(|(function, _)| *function == name) =>
            {
                let left = self.argument(args.remove(0), PgType::Jsonb, name)?;
                self.operator(symbol, left, args.remove(0))
            }
            (_, [base, _])
                if name.contains("_populate_record")
                    && quorate_types::RowType::in_type(base.ty).is_some() =>
            {
                self.populated_row(name, args)
            }
            ("populate_record", [base, _])
                if quorate_types::RowType::in_type(base.ty).is_some() =>
            {
                self.populated_from_pairs(args.remove(0), args.remove(0))
            }
            ("concat" | "concat_ws" | "num_nulls" | "num_nonnulls", []) => {
                Err(resolve::undefined_function(name, &[]))
            }
            ("set_limit", [_]) => {
                let limit = self.convert(args.remove(0), PgType::Float4, false)?;
                let name = "pg_trgm.similarity_threshold";
                let value = self.cast(limit, PgType::Text)?;
                let set =
                    self.call(SET_CONFIG, vec![Expr::text(name), value, Expr::boolean(false)])?;
                self.cast(set, PgType::Float4)
            }
            ("age", [value]) if value.ty != PgType::Simple(Simple::Xid) => {
                args.insert(0, self.call("current_date", Vec::new())?);
                self.call(name, args)
            }
            // The form of `position(b IN a)` after `pg_catalog.`.
            ("position", [_, _]) => self.call("strpos", args),
            ("timeofday", []) => {
                let now = self.call("clock_timestamp", Vec::new())?;
                self.call("to_char", vec![now, Expr::text("Dy Mon DD HH24:MI:SS.US YYYY TZ")])
            }
            ("uuidv7" | "uuid_generate_v7" | "uuid_generate_v1" | "uuid_generate_v1mc", []) => {
                let now = self.call("clock_timestamp", Vec::new())?;
                self.call(
                    if name.ends_with('7') { "pg_uuid_at" } else { "pg_uuid_of_time" },
                    vec![now],
                )
            }
            ("current_timestamp" | "localtimestamp" | "current_time" | "localtime", [digits])
                if let Some(Datum::Int(digits @ 0..)) = digits.as_const() =>
            {
                let now = self.call(name, Vec::new())?;
                let digits = (*digits).min(6) as u8;
                let moment = Moment::of(now.ty)
                    .ok_or_else(|| SqlError::internal("a clock without digits"))?;
                self.cast(now, PgType::Rounded(moment, digits))
            }
            // `name(row)` is another way to write `(row).name`.
            (_, [row])
                if quorate_types::RowType::in_type(row.ty).is_some()
                    && (REGISTRY.named(name).is_empty()
                        || REGISTRY.is_added(name)
                        || PgType::by_name(name).is_some())
                    && let Ok(value) = super::expr::field(row.clone(), name) =>
            {
                Ok(value)
            }
            (_, [value]) if let Some(ty) = type_called(name, value.ty) => {
                self.cast(args.remove(0), ty.without_modifier())
            }
            _ => self.system_call(name, args),
        }
    }

    /// A call of one of the functions behind PostgreSQL's operators, such as `int4pl`.
    fn operator_function(
        &mut self,
        name: &str,
        OperatorFunction { operands, symbol }: OperatorFunction,
        args: Vec<Expr>,
    ) -> SqlResult<Expr> {
        use quorate_functions::cast::Context;
        if !args.iter().zip(operands).all(|(arg, ty)| is_assignable(arg, ty, Context::Implicit)) {
            return Err(resolve::undefined_function(
                name,
                &Vec::from_iter(args.iter().map(Expr::as_arg)),
            ));
        }
        let collation = self.shared_collation(args.iter()).typed();
        let operands = operands.map(|ty| ty.with_collation(collation));
        let typed = args.into_iter().zip(operands).map(|(arg, ty)| self.convert(arg, ty, false));
        let mut args = typed.collect::<SqlResult<Vec<_>>>()?;
        if !matches!(symbol, "greatest" | "least") {
            let left = args.remove(0);
            return self.operator(symbol, left, args.remove(0));
        }
        share(args.into_iter().map(|arg| self.shareable(arg)).collect(), |args| {
            let has_null = Expr::any(args.iter().map(|arg| arg.clone().is_null()).collect());
            let best = self.call(symbol, args)?;
            Ok(Expr::new(Kind::Case, best.ty, vec![has_null, Expr::null(best.ty), best]))
        })
    }

    /// A call whose form may depend on the catalog or the session.
    fn system_call(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<Expr> {
        match (name, args.as_slice()) {
            // The value may change during the statement, so it cannot be read once.
            (CURRENT_SETTING, _) if self.calls.configures || self.calls.may_write => {
                self.call(CHANGED_SETTING, args)
            }
            ("pg_get_viewdef", [view, ..]) if view.ty.is_string() || view.ty == PgType::Unknown => {
                args[0] = self.cast(args[0].clone(), PgType::RegClass)?;
                self.call(name, args)
            }
            ("pg_standard_xmlelement" | "pg_standard_xmlforest", _) => {
                self.xml_constructor(name, args)
            }
            ("xml_is_well_formed", [_]) => self.is_well_formed(args),
            ("ts_lexize", [_, _]) => self.lexize(args),
            ("current_schemas", [_]) => self.current_schemas(args.remove(0)),
            ("format_type", [_, _]) if !self.reader.is_fixed => {
                let (_, args, _) = self.resolve(name, args)?;
                self.call(QUALIFIED_TYPE, args)
            }
            (NEXTVAL | CURRVAL | SETVAL, [sequence, ..]) if sequence.ty == PgType::Unknown => {
                // A stored default finds its sequence whatever the session's path is.
                if let Some(text) = sequence.as_arg().text()
                    && let Ok(parts) = self.context.catalog.parts_of_name(text)
                    && let Ok(Some(oid)) = self.relation_oid(&parts)
                {
                    let value = Expr::constant(Datum::Int(oid.into()), PgType::RegClass);
                    self.note_literal(sequence, Some(&value));
                    self.require_name(oid);
                    args[0] = value;
                } else {
                    // The statement may be about to create the sequence.
                    self.note_literal(sequence, None);
                    if let Some(notes) = self.notes.as_mut().filter(|_| self.reader.depth == 0) {
                        notes.missing_sequence = sequence.as_arg().text().map(str::to_owned);
                    }
                }
                self.call(name, args)
            }
            (_, [relation, ..])
                if RELATION_SIZES.contains(&name)
                    && !relation.ty.is_oid()
                    && !relation.ty.is_integer() =>
            {
                self.take_collation(name, &mut args)?;
                args[0] = self.cast(args[0].clone(), PgType::RegClass)?;
                self.call(name, args)
            }
            (quorate_syntax::names::TXN_STATUS, _) => {
                Err(SqlError::unsupported(format_args!("{name} beside anything else"))
                    .with_hint(format!("Call it alone: SELECT {name}(…)")))
            }
            _ => self.call(name, args),
        }
    }

    /// The record of a call, with its arguments converted and the type of its result.
    pub(super) fn resolve(
        &mut self,
        name: &str,
        args: Vec<Expr>,
    ) -> SqlResult<(Function, Vec<Expr>, PgType)> {
        let types: Vec<Arg> = args.iter().map(Expr::as_arg).collect();
        let Some(first) = REGISTRY.named(name).first() else {
            return Err(missing_function(name, &types));
        };
        if let Signature::Any(ret) = first.signature {
            return Ok((Function(first), Vec::new(), ret));
        }
        let dictionary = PgType::Simple(Simple::Reg(Reg::Dictionary));
        let resolved = match resolve::function(first.name, &types) {
            Err(_) if args.iter().any(|arg| plain_array(arg.ty).is_some()) => {
                let plain = |arg: Expr| match plain_array(arg.ty) {
                    Some(ty) => self.convert(arg, ty, false),
                    None => Ok(arg),
                };
                let args = args.into_iter().map(plain).collect::<SqlResult<_>>()?;
                return self.resolve(name, args);
            }
            // `unaccent` and `ts_lexize` find their dictionary by its name.
            Err(error) if types.first().is_some_and(|arg| arg.ty == dictionary) => {
                let mut args = args;
                args[0] = self.convert(std::mem::take(&mut args[0]), PgType::Text, false)?;
                return self.resolve(name, args).map_err(|_| error);
            }
            resolved => resolved?,
        };
        resolve::check_arguments(first.name, &types, &resolved)?;
        let convert = |(arg, ty): (Expr, &PgType)| self.convert(arg, *ty, false);
        let args: Vec<Expr> =
            args.into_iter().zip(&resolved.args).map(convert).collect::<SqlResult<_>>()?;
        let types: Vec<PgType> = args.iter().map(|arg| arg.ty.plain()).collect();
        Ok((Function(REGISTRY.find(name, &types).unwrap_or(first)), args, resolved.ret))
    }

    /// A call of a scalar function of the registry.
    pub(super) fn call(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<Expr> {
        let has_arrays = args.iter().any(|arg| plain_array(arg.ty).is_some());
        let collation = self.take_collation(name, &mut args)?;
        self.prepare_search(name, &mut args)?;
        let result = match self.rules_of_call(name, &args)? {
            Some(rules) => self.in_case(name, args.remove(0), rules)?,
            None => self.plain_call(name, args)?,
        };
        if collation.is_none() && !has_arrays {
            return Ok(result);
        }
        let ty = result.ty.with_collation(collation);
        let result = self.convert(result, ty, false)?;
        self.with_equality(result)
    }

    /// The same, once the collation of the arguments has been dealt with.
    pub(super) fn plain_call(&mut self, name: &str, args: Vec<Expr>) -> SqlResult<Expr> {
        let args = self.shown_by(name, args)?;
        let (function, mut args, ty) = self.resolve(name, args)?;
        if function.0.overload().is_some_and(|types| types.args.first() == Some(&CONFIG)) {
            self.define_config(&mut args[0])?;
        }
        if matches!(name, "greatest" | "least") {
            let plain = args[0].ty;
            self.ordered_together(&mut args)?;
            if self.order_of_jsonb(plain).is_some() {
                return self.extreme_by_keys(name, args).and_then(|of| self.convert(of, ty, false));
            } else if args[0].ty != plain {
                return self.convert(Expr::new(Kind::Call(function), args[0].ty, args), ty, false);
            }
        }
        self.calls.configures |= name == SET_CONFIG;
        self.note_use_of_ids(name, &args)?;
        self.waits |= quorate_functions::advisory::Function::named(name).is_some();
        match &function.0.code {
            Code::Row(_) | Code::Session => Ok(Expr::new(Kind::Call(function), ty, args)),
            Code::SessionValue(value)
                if self.may_have_changed_session()
                    && let Some((_, changed)) =
                        CHANGEABLE.iter().find(|entry| entry.0 == *value) =>
            {
                self.call(changed, args)
            }
            Code::SessionValue(value) => Ok(Expr::new(Kind::Session(*value), ty, Vec::new())),
            Code::Constant(value) => Ok(Expr::constant(value.clone(), ty)),
            Code::Expanded | Code::Set(_) => Err(resolve::undefined_function(
                name,
                &args.iter().map(Expr::as_arg).collect::<Vec<_>>(),
            )),
        }
    }

    /// Whether an earlier part of the statement may set the role or the path. A routine counts only
    /// for a list, so that a condition on `current_user` can still use an index.
    fn may_have_changed_session(&self) -> bool {
        let is_in_list = self.levels.last().is_some_and(|level| level.place.is_list);
        self.calls.configures || self.calls.may_write && is_in_list
    }

    /// Lets each conjunct that calls a volatile routine see the role and the path that this sets.
    /// The other conjuncts have no defined order, and are computed from the statement's start.
    pub(super) fn follow_routines(&mut self, condition: &mut Expr) -> SqlResult<()> {
        let may_configure =
            |part: &Expr| matches!(&part.kind, Kind::Routine(call) if call.is_volatile());
        match condition.kind {
            _ if !self.calls.may_write => Ok(()),
            Kind::And => condition.args.iter_mut().try_for_each(|expr| self.follow_routines(expr)),
            _ if condition.contains(&may_configure) => self.read_session_anew(condition),
            _ => Ok(()),
        }
    }

    fn read_session_anew(&mut self, expr: &mut Expr) -> SqlResult<()> {
        if let Kind::Session(value) = expr.kind
            && let Some((_, changed)) = CHANGEABLE.iter().find(|entry| entry.0 == value)
        {
            *expr = self.call(changed, Vec::new())?;
        }
        expr.args.iter_mut().try_for_each(|arg| self.read_session_anew(arg))
    }

    /// A call of a set-returning function, with a new column for its results.
    pub(super) fn set_call(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<SetCall> {
        // Such a function is defined as one that returns an array.
        let as_array = format!("{}{name}", names::ROWS_OF);
        if name == ANCESTORS {
            args = args
                .into_iter()
                .map(|expr| self.cast(expr, PgType::RegClass))
                .collect::<SqlResult<_>>()?;
        }
        let is_of_array = name == "unnest"
            && args.iter().any(|arg| {
                element_of(arg.ty).is_some()
                    || matches!(arg.ty, PgType::Unknown | PgType::Simple(Simple::TsVector))
            });
        self.take_collation(name, &mut args)?;
        self.prepare_search(name, &mut args)?;
        let mut function = name;
        if !is_of_array && !REGISTRY.named(&as_array).is_empty() {
            (function, args) = ("unnest", vec![self.call(&as_array, args)?]);
        }
        let (function, args, ty) = self.resolve(function, args)?;
        let column = self.result_column(name, ty, &args);
        Ok(SetCall { function: Some(function), args, column })
    }

    /// A set-returning function in a select list.
    pub(super) fn set_in_list(&mut self, name: &str, args: Vec<Expr>) -> SqlResult<Expr> {
        self.set_call(name, args).and_then(|call| self.add_set(call))
    }

    fn add_set(&mut self, call: SetCall) -> SqlResult<Expr> {
        let level = self.level();
        if !level.place.has_sets {
            let message =
                format!("set-returning functions are not allowed in {}", level.place.name);
            return error(SqlState::FEATURE_NOT_SUPPORTED, message);
        }
        let is_same = |known: &&SetCall| known.function == call.function && known.args == call.args;
        let known =
            level.sets.iter().find(is_same).filter(|call| !call.args.iter().any(Expr::is_volatile));
        let column = known.map_or(call.column, |call| call.column);
        if column == call.column {
            level.sets.push(call);
        }
        Ok(self.column(column))
    }

    fn variadic(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<Expr> {
        let mut array = args.pop().unwrap_or_default();
        if array.ty == PgType::Unknown && name.contains("extract_path") {
            array = self.convert(array, array_of(PgType::Text)?, false)?;
        }
        let Some(element) = element_of(array.ty) else {
            return error(SqlState::DATATYPE_MISMATCH, "VARIADIC argument must be an array");
        };
        // Two placeholders stand for the elements, since some functions take pairs.
        let fixed = args.len();
        args.extend(std::iter::repeat_n(Expr::new(Kind::Row, element, Vec::new()), 2));
        let (function, mut args, ty) = self.resolve(name, args)?;
        let wanted = array_of(args.get(fixed).map_or(element, |expr| expr.ty).without_modifier())?;
        args.truncate(fixed);
        args.push(self.convert(array, wanted, false)?);
        Ok(Expr::new(Kind::Variadic(function), ty, args))
    }

    pub(super) fn nullif(&mut self, mut args: Vec<Expr>) -> SqlResult<Expr> {
        let other = args.remove(1);
        let value = args.remove(0);
        let mut ty = match self.has_users_equality([&value, &other]) {
            true if value.ty != PgType::Unknown => value.ty,
            _ => resolve::nullif_type(&value.as_arg(), &other.as_arg())?,
        };
        ty = if value.ty.plain() == ty { value.ty } else { ty };
        share(vec![self.shareable(value)], |shared| {
            let is_equal = self.compare_implied(CompareOp::Eq, shared[0].clone(), other)?;
            let value = self.convert(shared[0].clone(), ty, false)?;
            let null = match self.declared_type(&value) == ty {
                true => self.cast(Expr::default(), ty)?,
                false => Expr::null(ty),
            };
            Ok(Expr::new(Kind::Case, ty, vec![is_equal, null, value]))
        })
    }

    fn current_schemas(&mut self, with_implicit: Expr) -> SqlResult<Expr> {
        let path = self.context.path;
        let ty = array_of(PgType::Name)?;
        let array = |names: Vec<&str>| {
            let names = names.into_iter().map(|name| Datum::from(name.to_owned())).collect();
            PgArray::of(names).datum(PgType::Name).map(|value| Expr::constant(value, ty))
        };
        let (temporary, lasting): (Vec<&str>, Vec<&str>) =
            path.iter().map(String::as_str).partition(|schema| is_temporary(schema));
        let system = (!lasting.contains(&"pg_catalog")).then_some("pg_catalog");
        let all = temporary.into_iter().chain(system).chain(lasting.clone()).collect();
        let condition = self.argument(with_implicit, PgType::Bool, "current_schemas")?;
        Ok(Expr::new(Kind::Case, ty, vec![condition, array(all)?, array(lasting)?]))
    }

    /// Constructs such as `EXTRACT(… FROM …)`, as the calls that they stand for.
    pub(super) fn special_call(&mut self, expr: &ast::Expr) -> SqlResult<Expr> {
        use ast::Expr as E;
        let one = Box::new(E::value(ast::Value::Number("1".into(), false)));
        let (name, args): (&str, Vec<&E>) = match expr {
            E::Extract { field, expr, syntax: _ } => {
                let field = unknown(&field.to_string().trim_matches('\'').to_lowercase());
                let args = vec![field, self.expr(expr)?];
                self.require_implied("extract", &args, None);
                return self.call("extract", args);
            }
            E::IsNormalized { expr, form, negated } => {
                let args = [self.expr(expr)?]
                    .into_iter()
                    .chain(form.map(|form| unknown(&form.to_string())));
                return self
                    .call("is_normalized", args.collect())
                    .map(|is| if *negated { is.negated() } else { is });
            }
            E::AtTimeZone { timestamp, time_zone } => ("timezone", vec![time_zone, timestamp]),
            E::Position { expr, r#in } => ("strpos", vec![r#in, expr]),
            E::Ceil {
                expr,
                field: ast::CeilFloorKind::DateTimeField(ast::DateTimeField::NoDateTime),
            } => ("ceil", vec![expr]),
            E::Floor {
                expr,
                field: ast::CeilFloorKind::DateTimeField(ast::DateTimeField::NoDateTime),
            } => ("floor", vec![expr]),
            E::Substring { expr, substring_from, substring_for, shorthand, special: _ } => {
                let from = substring_from.as_ref().or(substring_for.as_ref().map(|_| &one));
                let args = [expr].into_iter().chain(from).chain(substring_for);
                (
                    if *shorthand { "substr" } else { "substring" },
                    args.map(|expr| &**expr).collect(),
                )
            }
            E::Overlay { expr, overlay_what, overlay_from, overlay_for } => (
                "overlay",
                [expr, overlay_what, overlay_from]
                    .into_iter()
                    .chain(overlay_for)
                    .map(|expr| &**expr)
                    .collect(),
            ),
            E::Trim { trim_where, trim_what, expr, trim_characters } => {
                let name = match trim_where {
                    Some(ast::TrimWhereField::Leading) => "ltrim",
                    Some(ast::TrimWhereField::Trailing) => "rtrim",
                    Some(ast::TrimWhereField::Both) | None => "btrim",
                };
                (
                    name,
                    [&**expr]
                        .into_iter()
                        .chain(trim_what.as_deref())
                        .chain(trim_characters.iter().flatten())
                        .collect(),
                )
            }
            other => {
                let text = other.to_string();
                let word = text.split(['(', ' ']).next().unwrap_or_default();
                return Err(SqlError::syntax(format!("syntax error at or near \"{word}\"")));
            }
        };
        let args = self.exprs(args)?;
        self.require_implied(name, &args, None);
        self.call(name, args)
    }
}

/// The arguments of a built-in function in a place where `VARIADIC` is not supported.
pub(super) fn fixed(function: &str, written: Arguments) -> SqlResult<Vec<Expr>> {
    refuse_present(&[(written.is_variadic, "VARIADIC in this place")])?;
    in_order(function, written.positional, written.named)
}

/// Puts named arguments in their places after the positional ones, and defaults in the gaps.
fn in_order(
    function: &str,
    positional: Vec<Expr>,
    named: Vec<(String, Expr)>,
) -> SqlResult<Vec<Expr>> {
    let takes_all = function == MAKE_INTERVAL;
    if named.is_empty() && !takes_all {
        return Ok(positional);
    }
    let undefined = || {
        let message = format!("function {function} does not exist with these arguments");
        SqlError::new(SqlState::UNDEFINED_FUNCTION, message).about(Mention::Function, function)
    };
    let inputs = |row: &Row| row.number::<usize>("pronargs");
    let row = PG_PROC.named(function).max_by_key(inputs).ok_or_else(undefined)?;
    let names = Vec::from_iter(row.list("proargnames").take(inputs(&row)));
    let mut places: Vec<Option<Expr>> = positional.into_iter().map(Some).collect();
    places.resize(places.len().max(names.len()), None);
    for (name, value) in named {
        let place = names.iter().position(|known| *known == name).ok_or_else(undefined)?;
        if places[place].replace(value).is_some() {
            return Err(undefined());
        }
    }
    while !takes_all && places.pop_if(|last| last.is_none()).is_some() {}
    // Each default is a constant, such as `true` or `'{}'::jsonb`.
    let default = |place: usize| {
        let sql = row.cell("proargdefaults")?.rsplit(", ").nth(inputs(&row) - place - 1)?;
        Some(unknown(sql.split('\'').nth(1).unwrap_or(sql)))
    };
    let filled = |(place, value): (usize, Option<Expr>)| value.or_else(|| default(place));
    places.into_iter().enumerate().map(filled).collect::<Option<_>>().ok_or_else(undefined)
}
