//! Functions in `FROM`.

use quorate_functions::session::RELATION_OID;
use quorate_syntax::names::folded;
use quorate_syntax::spelling::{ROWS_FROM, UNNAMED_RECORD};
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{PgType, RowType};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr};

use super::aggregates::refuse_clauses;
use super::calls::{fixed, returns_set};
use super::items::{Attribute, Item};
use super::parts::{Alias, Call, FunctionItem};
use super::query::Output;
use super::{Binder, error};
use crate::tree::{CompareOp, Expr, Kind, Op, Rel, SetCall, SortKey};

/// Functions whose rows are those of a system table.
const TABLES: [(&str, &str); 4] = [
    ("pg_available_extensions", "quorate_available_extensions"),
    ("pg_get_catalog_foreign_keys", "pg_get_catalog_foreign_keys"),
    ("pg_show_all_settings", "pg_settings"),
    ("pg_get_keywords", "pg_get_keywords"),
];

/// A call with the values that it contributes to each row.
type Called = (SetCall, Vec<Output>);

/// The name of a function's only output, if it has one of its own.
fn output_of(function: &str) -> Option<&'static str> {
    match function {
        "pg_partition_ancestors" => Some("relid"),
        _ => function.contains("_elements").then_some("value"),
    }
}

/// Checks that a column definition list, if there is one, has the types of a row's fields.
fn check_defined(fields: &[(String, PgType)], defined: &[(String, PgType)]) -> SqlResult<()> {
    let oid = |(_, ty): &(String, PgType)| ty.oid();
    if defined.is_empty() || fields.iter().map(oid).eq(defined.iter().map(oid)) {
        return Ok(());
    }
    let message = "function return row and query-specified return row do not match";
    error(SqlState::DATATYPE_MISMATCH, message)
}

/// Refuses a volatile call that PostgreSQL makes once, beside one that each outer row makes again.
fn check_repeated(calls: &[SetCall]) -> SqlResult<()> {
    let is_lateral = |call: &SetCall| call.args.iter().any(|arg| !arg.columns().is_empty());
    let is_made_once =
        |call: &SetCall| !is_lateral(call) && call.args.iter().any(Expr::is_volatile);
    if calls.iter().any(is_lateral) && calls.iter().any(is_made_once) {
        return Err(SqlError::unsupported("a volatile call beside a lateral one in ROWS FROM")
            .with_hint("Put the volatile call into an item of FROM of its own."));
    }
    Ok(())
}

impl Binder<'_> {
    pub(super) fn table_function(
        &mut self,
        FunctionItem { name, args, is_numbered }: &FunctionItem<'_>,
        alias: Option<&Alias<'_>>,
    ) -> SqlResult<(Rel, Item)> {
        let (written, name) = (name, self.function_name(name)?);
        if !is_numbered && let Some((rel, item)) = self.system_function(&name, args)? {
            self.require_implied(&name, &[], None);
            return Ok((rel, Item { name: Some(name), schema: None, ..item }.aliased(alias)?));
        }
        let mut defined = Vec::new();
        let mut domains = Vec::new();
        for (column, ty) in alias.iter().flat_map(|alias| &alias.defined) {
            defined.push((folded(column), self.data_type(ty)?));
            domains.extend(self.domain_named(ty).map(|domain| (folded(column), domain)));
        }
        let (calls, mut outputs): (Vec<SetCall>, Vec<Vec<Output>>) =
            self.table_calls(written, args, &defined)?.into_iter().unzip();
        self.refuse_sets_since(0, "functions in FROM")?;
        check_repeated(&calls)?;
        let own_name = outputs
            .first()
            .and_then(|outputs| outputs.first())
            .filter(|_| name == ROWS_FROM)
            .map_or(&name, |output| &output.name)
            .clone();
        let own_name = own_name.rsplit('.').next().unwrap_or_default().to_owned();
        let alias = alias.filter(|alias| alias.name.value != UNNAMED_RECORD);
        let is_scalar = calls.len() == 1
            && outputs[0].len() == 1
            && outputs[0][0].expr.as_column() == Some(calls[0].column);
        if let (true, Some(alias)) = (is_scalar && outputs[0][0].name == own_name, alias) {
            outputs[0][0].name = folded(alias.name);
        }
        let gives_row =
            |arg: &Expr| matches!(arg.kind, Kind::Routine(_)) && RowType::in_type(arg.ty).is_some();
        let is_routine = calls.iter().flat_map(|call| &call.args).any(gives_row);
        let (mut values, mut columns) = (Vec::new(), Vec::new());
        for Output { name, mut expr } in outputs.into_iter().flatten() {
            if let Some((_, domain)) = domains.iter().find(|(column, _)| *column == name) {
                expr = match is_routine {
                    true => self.kept_in_domain(expr, domain)?,
                    false => self.in_domain(expr, domain)?,
                };
            }
            let col = expr.as_column().unwrap_or_else(|| self.column_for(&name, &expr));
            values.extend(expr.as_column().is_none().then_some((col, expr)));
            columns.push(Attribute::new(name, self.column(col)));
        }
        let value = columns
            .first()
            .filter(|_| is_scalar && !is_numbered)
            .map(|attribute| attribute.expr.clone());
        let number = is_numbered.then(|| self.new_column("ordinality", PgType::Int8));
        columns.extend(number.map(|col| Attribute::new("ordinality", self.column(col))));
        let item = Item { value, ..Item::new(Some(own_name), columns) };
        Ok((Rel::leaf(Op::Sets(calls, number)).compute(values), item.aliased(alias)?))
    }

    /// The calls that run side by side: those of `ROWS FROM`, or one for each array of `unnest`.
    fn table_calls(
        &mut self,
        written: &ast::ObjectName,
        args: &[FunctionArg],
        defined: &[(String, PgType)],
    ) -> SqlResult<Vec<Called>> {
        let (name, mut calls) = (&self.function_name(written)?, Vec::new());
        if name == ROWS_FROM {
            for arg in args {
                let FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Function(call))) = arg
                else {
                    return Err(SqlError::syntax(format!("syntax error at or near \"{arg}\"")));
                };
                let call = Call::of(call)?;
                let name = self.function_name(call.name)?;
                if call.over.is_some() || call.query.is_some() {
                    return Err(SqlError::syntax(format!("syntax error at or near \"{arg}\"")));
                }
                refuse_clauses(&name, &call)?;
                calls.extend(self.table_calls(call.name, call.args, defined)?);
            }
        } else if name == "unnest" && args.len() > 1 {
            for arg in args.chunks(1) {
                calls.extend(self.table_calls(written, arg, defined)?);
            }
        } else {
            let args = self.arguments(name, args)?;
            calls.push(match self.routine_call(written, &args, Some(defined))? {
                Some(value) => self.routine_rows(written, value)?,
                None if let Some(ty) = self.constructed_type(name, written) => {
                    let range = self.constructed(ty, written, fixed(name, args)?)?;
                    self.routine_rows(written, range)?
                }
                None => self.table_call(name, fixed(name, args)?, defined)?,
            });
        }
        Ok(calls)
    }

    /// The call of a user's function, with a column for each of its outputs.
    fn routine_rows(&mut self, written: &ast::ObjectName, value: Expr) -> SqlResult<Called> {
        let mut name = super::expr::name_parts(written).pop().unwrap_or_default();
        if let Kind::Routine(call) = &value.kind
            && let Some(output) = call.def.outputs().find_map(|argument| argument.name.as_ref())
        {
            name.clone_from(output);
        }
        let call = self.single(&name, value);
        let expr = self.column(call.column);
        match RowType::in_type(expr.ty) {
            Some(_) => Ok((call, self.all_fields(expr)?)),
            None => Ok((call, vec![Output { name, expr }])),
        }
    }

    fn table_call(
        &mut self,
        name: &str,
        args: Vec<Expr>,
        defined: &[(String, PgType)],
    ) -> SqlResult<Called> {
        if let Some(called) = self.json_records(name, &args, defined)? {
            return Ok(called);
        }
        if let Some(called) = self.listed_cells(name, &args, defined)? {
            return Ok(called);
        }
        if quorate_functions::aggregates::is_one(name) {
            return error(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in functions in FROM",
            );
        }
        let call = match name {
            _ if returns_set(name) => self.set_call(name, args)?,
            "coalesce" => self
                .unify("COALESCE", args)
                .map(|(args, ty)| self.single(name, Expr::new(Kind::Coalesce, ty, args)))?,
            _ => self.named_call(name, args).map(|value| self.single(name, value))?,
        };
        let value = self.column(call.column);
        let outputs = match RowType::in_type(value.ty) {
            Some(row) => {
                if self.is_strict() {
                    check_defined(&row.def().fields, defined)?;
                }
                self.all_fields(value)?
            }
            None if !defined.is_empty() => {
                return Err(SqlError::syntax(
                    "a column definition list is only allowed for functions returning \"record\"",
                ));
            }
            None => vec![Output { name: output_of(name).unwrap_or(name).to_owned(), expr: value }],
        };
        Ok((call, outputs))
    }

    /// A scalar value as a set of one row.
    pub(super) fn single(&mut self, name: &str, value: Expr) -> SetCall {
        SetCall { function: None, column: self.column_for(name, &value), args: vec![value] }
    }

    /// `json_to_record`, `json_populate_record`, and their forms for sets and `jsonb`.
    fn json_records(
        &mut self,
        name: &str,
        args: &[Expr],
        defined: &[(String, PgType)],
    ) -> SqlResult<Option<Called>> {
        let Some((kind @ ("json" | "jsonb"), rest)) = name.split_once('_') else { return Ok(None) };
        let (base, source) = match (rest.strip_suffix("set").unwrap_or(rest), args) {
            ("to_record", [source]) => (None, source),
            ("populate_record", [base, source]) => (Some(base), source),
            _ => return Ok(None),
        };
        let ty = base.and_then(|expr| RowType::in_type(expr.ty));
        let def = ty.map(RowType::def);
        let fields = def.as_ref().map_or(defined, |def| &def.fields);
        if fields.is_empty() {
            return Err(SqlError::syntax(
                "a column definition list is required for functions returning \"record\"",
            ));
        }
        check_defined(fields, defined)?;
        let source = self.argument(
            source.clone(),
            if kind == "json" { PgType::Json } else { PgType::Jsonb },
            name,
        )?;
        let call = match rest.ends_with("set") {
            true => self.set_call(&format!("{kind}_array_elements"), vec![source])?,
            false => self.single(name, source),
        };
        let row = self.populated(
            base.filter(|expr| RowType::in_type(expr.ty).is_some()),
            self.column(call.column),
            fields,
        )?;
        let domains = ty.map(|ty| self.domains_of_fields(ty)).unwrap_or_default();
        let mut row = self.in_domains(row, &domains)?;
        if let (Some(ty), Some(domain)) = (ty, base.and_then(|base| self.domain_use_of(base))) {
            let whole = self.in_domain(Expr::new(Kind::Row, ty.ty(), row), &domain)?;
            let field = |(place, ty)| Expr::new(Kind::Field(place), ty, vec![whole.clone()]);
            row = ty.types().enumerate().map(field).collect();
        }
        Ok(Some((
            call,
            fields
                .iter()
                .zip(row)
                .map(|((name, _), expr)| Output { name: name.clone(), expr })
                .collect(),
        )))
    }

    /// `json_populate_record` and its like in a select list.
    pub(super) fn populated_row(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<Expr> {
        let (kind, ty) = if name.starts_with("jsonb") {
            ("jsonb", PgType::Jsonb)
        } else {
            ("json", PgType::Json)
        };
        let mut source = self.argument(args.remove(1), ty, name)?;
        if name.ends_with("set") {
            source = self.set_in_list(&format!("{kind}_array_elements"), vec![source])?;
        }
        let ty = args[0].ty;
        let domain = self.domain_use_of(&args[0]);
        super::sharing::share(vec![args.remove(0), source], |shared| {
            let def = RowType::in_type(ty).map(RowType::def);
            let fields = def.as_ref().map_or(&[][..], |def| &def.fields);
            let fields = self.populated(Some(&shared[0]), shared[1].clone(), fields)?;
            let domains = RowType::in_type(ty).map(|ty| self.domains_of_fields(ty));
            let row =
                Expr::new(Kind::Row, ty, self.in_domains(fields, &domains.unwrap_or_default())?);
            let row = domain.iter().try_fold(row, |row, domain| self.in_domain(row, domain))?;
            Ok(Expr::new(Kind::Case, ty, vec![shared[1].clone().is_null(), shared[0].clone(), row]))
        })
    }

    /// `row #= hstore`: the row with the values that have the names of its fields.
    pub(super) fn populated_from_pairs(&mut self, row: Expr, pairs: Expr) -> SqlResult<Expr> {
        let pairs = self.argument(pairs, PgType::Simple(quorate_types::Simple::Hstore), "#=")?;
        let ty = row.ty;
        let row_type = RowType::in_type(row.ty);
        let domain = self.domain_use_of(&row);
        super::sharing::share(vec![row, pairs], |shared| {
            let def = row_type.map(RowType::def);
            let mut fields = Vec::new();
            for (place, (name, ty)) in def.iter().flat_map(|def| &def.fields).enumerate() {
                let args = vec![shared[1].clone(), Expr::text(name)];
                let is_given = self.call("exist", args.clone())?;
                let text = self.call("pg_json_get", args)?;
                let kept = Expr::new(Kind::Field(place), *ty, vec![shared[0].clone()]);
                let case = Expr::new(
                    Kind::Case,
                    *ty,
                    vec![is_given, self.convert(text, *ty, false)?, kept],
                );
                fields.push(self.cast(case, *ty)?);
            }
            let domains = row_type.map(|ty| self.domains_of_fields(ty)).unwrap_or_default();
            let row = Expr::new(Kind::Row, ty, self.in_domains(fields, &domains)?);
            let row = domain.iter().try_fold(row, |row, domain| self.in_domain(row, domain))?;
            Ok(Expr::new(Kind::Case, ty, vec![shared[1].clone().is_null(), shared[0].clone(), row]))
        })
    }

    /// The fields of a row from the members of an object. One that it lacks comes from `base`.
    pub(super) fn populated(
        &mut self,
        base: Option<&Expr>,
        object: Expr,
        fields: &[(String, PgType)],
    ) -> SqlResult<Vec<Expr>> {
        let mut row = Vec::new();
        for (place, (name, ty)) in fields.iter().enumerate() {
            let member = self.call("pg_json_get", vec![object.clone(), Expr::text(name)])?;
            let text = self.call("pg_json_text", vec![object.clone(), Expr::text(name)])?;
            let value = match RowType::in_type(*ty) {
                Some(row_type) => Expr::new(
                    Kind::Row,
                    *ty,
                    self.populated(None, member.clone(), &row_type.def().fields)?,
                ),
                None if matches!(ty, PgType::Json | PgType::Jsonb) => {
                    self.convert(member.clone(), *ty, false)?
                }
                None if element_of(*ty).is_some() => self
                    .call("pg_json_items", vec![member.clone()])
                    .and_then(|expr| self.convert(expr, *ty, false))?,
                None => self.convert(text.clone(), *ty, false)?,
            };
            let missing = base.map_or(Expr::null(*ty), |expr| {
                Expr::new(Kind::Field(place), *ty, vec![expr.clone()])
            });
            let case = Expr::new(
                Kind::Case,
                *ty,
                vec![member.is_null(), missing, text.is_null(), Expr::null(*ty), value],
            );
            row.push(self.cast(case, *ty)?);
        }
        Ok(row)
    }

    /// Functions whose rows come from a system table.
    fn system_function(
        &mut self,
        name: &str,
        args: &[FunctionArg],
    ) -> SqlResult<Option<(Rel, Item)>> {
        let table =
            |name: &str| ast::ObjectName::from(["pg_catalog", name].map(ast::Ident::new).to_vec());
        if let (Some((_, table_name)), []) =
            (TABLES.iter().find(|(function, _)| *function == name), args)
        {
            return self.relation(&table(table_name), None, false).map(Some);
        }
        if name != "pg_partition_tree" || args.len() != 1 {
            return Ok(None);
        }
        let of = self.fixed_arguments(name, args)?.remove(0);
        let of =
            self.cast(of, PgType::Text).and_then(|expr| self.call(RELATION_OID, vec![expr]))?;
        let (rel, mut item) = self.relation(&table("quorate_partitions"), None, false)?;
        let column = |name: &str| {
            item.columns
                .iter()
                .find(|attribute| attribute.name == name)
                .map(|attribute| attribute.expr.clone())
                .unwrap_or_default()
        };
        let (root, level) = (column("quorate_root"), column("level"));
        let order = vec![SortKey { expr: level, direction: Default::default() }];
        let rel = rel.filter(vec![self.compare(CompareOp::Eq, root, of)?]).then(Op::Sort(order));
        item.columns.retain(|attribute| attribute.name != "quorate_root");
        Ok(Some((rel, item)))
    }
}
