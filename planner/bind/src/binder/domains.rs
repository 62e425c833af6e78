//! Domains. A value has the base type, so the binder checks it wherever it enters a domain, and
//! notes which columns are known to belong to one.

use quorate_catalog::routines::RoutineType;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{
    CatalogSnapshot, ColumnDef, DomainUse, ObjectId, TableDef, TypeKind, object_name,
};
use quorate_functions::cast::string;
use quorate_syntax::tree;
use quorate_types::array::element_of;
use quorate_types::collation::{CollationId, Derived, Origin};
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use quorate_types::{PgType, RowType};
use sqlparser::ast;

use super::collations::plain_array;
use super::derivation::with_collation;
use super::sharing::share;
use super::{Binder, Purpose};
use crate::tree::{Body, Bound, Col, Expr, Kind, Modify, Scope};

/// The function that returns a value if it has passed a constraint of a domain. It gets the
/// domain's name as a text, in the stored form.
const CHECKED: &str = "pg_domain";

impl Bound {
    /// For each column of a query, the domain that it belongs to.
    pub fn domains(&self) -> Vec<Option<ObjectId>> {
        let Body::Query(query) = &self.body else { return Vec::new() };
        query.outputs.iter().map(|expr| self.columns[expr.as_column()?.index()].domain).collect()
    }
}

/// Parts of the operators and functions that may give a value for NULL.
const SEEING_NULL: [&str; 8] =
    ["NULL", " IS ", "CASE", "COALESCE", "CONCAT", "FORMAT", "GREATEST", "LEAST"];

/// Whether a domain may refuse NULL.
fn may_refuse_null(domain: &DomainUse, catalog: &CatalogSnapshot) -> bool {
    let sees_null = |sql: &str| {
        let words = sql.to_uppercase();
        SEEING_NULL.iter().any(|word| words.contains(word))
            || catalog.named_in(sql).into_iter().any(|id| catalog.routine_by_id(id).is_some())
    };
    !domain.nullable
        || domain.checks.iter().any(|check| sees_null(&check.sql))
        || domain.base.as_deref().is_some_and(|base| may_refuse_null(base, catalog))
}

impl Binder<'_> {
    /// What a value of a domain must not fail, from the innermost domain on. Each condition comes
    /// with the names of the domain in messages and of the constraint, which `NOT NULL` lacks.
    pub(super) fn domain_conditions<'d>(
        &mut self,
        value: &Expr,
        domain: &'d DomainUse,
        shown: &'d QualifiedName,
    ) -> SqlResult<Vec<(&'d QualifiedName, &'d str, Expr)>> {
        let element = element_of(value.ty).filter(|_| domain.is_array);
        let operand = |scope, ty| Expr::new(Kind::Operand(scope, 0), ty, Vec::new());
        let (checked, shown) = match element {
            Some(ty) => (operand(Scope::Domain, ty), &domain.name),
            None => (value.clone(), shown),
        };
        let checked = self.with_collation_of(checked, domain);
        let base = domain.base.as_ref().map(|base| self.domain_conditions(&checked, base, shown));
        let mut all = base.transpose()?.unwrap_or_default();
        all.extend((!domain.nullable).then(|| (shown, "", checked.clone().is_null().negated())));
        for check in &domain.checks {
            let value = self.with_base_collation(checked.clone(), domain)?;
            all.push((shown, &check.name, self.domain_condition(&check.sql, value)?));
        }
        let Some(ty) = element else { return Ok(all) };
        for (_, _, condition) in &mut all {
            let fails = [operand(Scope::Element, ty), std::mem::take(condition).negated()];
            let fails = Expr::test(Kind::Let(Scope::Domain), fails);
            *condition = Expr::test(Kind::SomeElement, [value.clone(), fails]).negated();
        }
        Ok(all)
    }

    /// A domain's own collation replaces that of a value.
    fn with_collation_of(&self, value: Expr, domain: &DomainUse) -> Expr {
        match self.context.catalog.bytewise_domain(domain) {
            None => value,
            bytewise => with_collation(value, Derived::of_bytewise(bytewise, Origin::Implicit)),
        }
    }

    /// As in PostgreSQL, a domain's checks see a value in the collation of the base type.
    fn with_base_collation(&mut self, value: Expr, domain: &DomainUse) -> SqlResult<Expr> {
        let catalog = self.context.catalog;
        if value.ty == PgType::Name || self.collation_of(&value).collation == CollationId::Default {
            return Ok(value);
        }
        let base = domain.base.as_deref();
        let ty = match base.and_then(|base| catalog.type_by_id(ObjectId::of_oid(base.oid)?)) {
            Some(def) if base.is_some_and(|base| !base.is_array) => def.ty(),
            _ => plain_array(value.ty).unwrap_or(value.ty.uncollated()),
        };
        let value = self.convert(value, ty, false)?;
        let collation = CollationId::in_type(ty)
            .or_else(|| catalog.bytewise_domain(base?).map(CollationId::Bytewise));
        Ok(with_collation(value, Derived::new(collation.unwrap_or_default(), Origin::Implicit)))
    }

    /// Notes the domain that a value is about to enter, if that gives a parameter its type.
    pub(super) fn note_domain_of_parameter(&mut self, value: &Expr, domain: Option<&DomainUse>) {
        if let (Kind::Param(place), Some(domain)) = (&value.kind, domain)
            && self.params.get(*place) == Some(&None)
        {
            self.param_domains.insert(*place, domain.type_oid());
        }
    }

    /// Converts a value for a column of a table.
    pub(super) fn assign_to(&mut self, value: Expr, column: &ColumnDef) -> SqlResult<Expr> {
        self.note_domain_of_parameter(&value, column.domain.as_ref());
        self.assign(value, column.ty, &column.name)
    }

    /// The value, once it has passed the constraints of a domain.
    pub(super) fn in_domain(&mut self, value: Expr, domain: &DomainUse) -> SqlResult<Expr> {
        let value = self.with_collation_of(value, domain);
        let ty = value.ty;
        let operand = Expr::new(Kind::Operand(Scope::Domain, 0), ty, Vec::new());
        let conditions = self.domain_conditions(&operand, domain, &domain.name)?;
        if conditions.is_empty() {
            return Ok(value);
        }
        let mut body = operand;
        for (domain, name, condition) in conditions {
            body = self.call(
                CHECKED,
                vec![body, condition, Expr::text(&domain.stored()), Expr::text(name)],
            )?;
        }
        Ok(Expr::new(Kind::Let(Scope::Domain), ty, vec![value, body]))
    }

    /// The same for a value that has the domain's type already, and may be a NULL from a join.
    pub(super) fn kept_in_domain(&mut self, value: Expr, domain: &DomainUse) -> SqlResult<Expr> {
        let checked = self.in_domain(value.clone(), domain)?;
        if !may_refuse_null(domain, self.context.catalog) {
            return Ok(checked);
        }
        let ty = value.ty;
        Ok(Expr::new(Kind::Case, ty, vec![value.is_null(), Expr::null(ty), checked]))
    }

    /// Whether a value comes from more than constants and scalar arguments. It may then be a NULL
    /// that has the type of a domain without having passed it.
    pub(super) fn may_have_domain(&self, value: &Expr) -> bool {
        value.contains(&|part| match &part.kind {
            Kind::Column(col) => self.facts.get(col.index()).is_none_or(|of| of.may_have_domain),
            Kind::Param(place) => {
                element_of(part.ty).is_some()
                    || self.inputs.get(*place).is_some_and(|input| input.field.is_some())
            }
            Kind::Field(_) | Kind::Routine(_) | Kind::Subquery(_) | Kind::Let(Scope::Domain) => {
                true
            }
            _ => false,
        })
    }

    /// The domain of a column, of a cast, or of the result of a routine.
    pub(super) fn domain_of(&self, expr: &Expr) -> Option<ObjectId> {
        let catalog = self.context.catalog;
        match &expr.kind {
            Kind::Column(col) => self.columns[col.index()].domain,
            Kind::Routine(call) if let RoutineType::Defined { id, .. } = call.def.result => {
                let domain = catalog.type_by_id(id)?.domain()?;
                (!may_refuse_null(&domain, catalog)).then_some(id)
            }
            Kind::Let(Scope::Domain) => {
                let is_check =
                    |expr: &&Expr| matches!(expr.kind, Kind::Call(call) if call.0.name == CHECKED);
                let name = string(expr.args.last().filter(is_check)?.args[2].as_const()?).ok()?;
                Some(catalog.user_type(&QualifiedName::from_stored(name))?.id)
            }
            _ => None,
        }
    }

    /// The constraints of the domain that a value has.
    pub(super) fn domain_use_of(&self, value: &Expr) -> Option<DomainUse> {
        self.context.catalog.type_by_id(self.domain_of(value)?)?.domain()
    }

    /// The domain that all of some values have.
    pub(super) fn shared_domain(&self, values: &[Expr]) -> Option<ObjectId> {
        let (first, others) = values.split_first()?;
        self.domain_of(first)
            .filter(|id| others.iter().all(|expr| self.domain_of(expr) == Some(*id)))
    }

    /// Notes that a column is read as a value of its base type. Such a cast has no node.
    pub(super) fn leave_domain(&mut self, value: &Expr) {
        if let Some(col) = value.as_column() {
            self.columns[col.index()].domain = None;
        }
    }

    /// Notes that a column gets NULL from a join or a grouping set, which no domain has checked.
    pub(super) fn admit_null(&mut self, col: Col) {
        let catalog = self.context.catalog;
        self.columns[col.index()].domain.take_if(|id| {
            catalog
                .type_by_id(*id)
                .and_then(|def| def.domain())
                .is_none_or(|domain| may_refuse_null(&domain, catalog))
        });
    }

    /// Notes the table whose row type a cast names, if one of its columns has a domain.
    pub(super) fn note_row_table(&mut self, name: &ast::DataType, ty: PgType) {
        let catalog = self.context.catalog;
        if let (Some(row), ast::DataType::Custom(name, _)) = (RowType::in_type(ty), name) {
            let table = object_name(name, self.names()).ok().and_then(|name| catalog.table(&name));
            let table =
                table.filter(|table| table.columns.iter().any(|column| column.domain.is_some()));
            // Another table may have the same columns.
            self.row_tables.retain(|(known, _)| *known != row);
            self.row_tables.extend(table.map(|table| (row, &**table)));
        }
    }

    /// The domains of the fields of a table's row type; empty if none has one.
    pub(super) fn domains_of_fields(&self, row: RowType) -> Vec<Option<DomainUse>> {
        let Some((_, table)) = self.row_tables.iter().find(|(known, _)| *known == row) else {
            return Vec::new();
        };
        let of_field = |(name, _): &(String, _)| table.column_named(name)?.domain.clone();
        row.def().fields.iter().map(of_field).collect()
    }

    /// The fields of a row, once they have passed their domains.
    pub(super) fn in_domains(
        &mut self,
        mut fields: Vec<Expr>,
        domains: &[Option<DomainUse>],
    ) -> SqlResult<Vec<Expr>> {
        for (field, domain) in fields.iter_mut().zip(domains) {
            if let Some(domain) = domain {
                *field = self.in_domain(std::mem::take(field), domain)?;
            }
        }
        Ok(fields)
    }

    /// A value of a table's row type, once its fields have passed their domains.
    pub(super) fn with_checked_fields(&mut self, value: Expr) -> SqlResult<Expr> {
        let Some(row) = RowType::in_type(value.ty) else { return Ok(value) };
        let ty = value.ty;
        let domains = self.domains_of_fields(row);
        if domains.is_empty() || value.as_const().is_some_and(|value| value.is_null()) {
            return Ok(value);
        }
        share(vec![value], |value| {
            let field = |(place, ty)| Expr::new(Kind::Field(place), ty, value.clone());
            let fields = self.in_domains(row.types().enumerate().map(field).collect(), &domains)?;
            let is_null = value[0].clone().is_null();
            let checked = Expr::new(Kind::Row, ty, fields);
            Ok(Expr::new(Kind::Case, ty, vec![is_null, Expr::null(ty), checked]))
        })
    }

    /// A view as a table whose columns have the domains that its query gives them.
    pub(super) fn with_domains(&self, view: &ViewDef) -> SqlResult<TableDef> {
        let mut table = view.as_table();
        let catalog = self.context.catalog;
        let binder = Binder::new(self.context, Purpose::default(), Vec::new());
        let query = ast::Statement::Query(tree::query(&view.sql)?);
        // An error in the query shows when the view is read.
        let bound = binder.within_view(&view.reads).without_path().statement(&query);
        for (column, id) in table.columns.iter_mut().zip(bound.iter().flat_map(Bound::domains)) {
            let Some(def) = id.and_then(|id| catalog.type_by_id(id)) else { continue };
            column.domain = def.domain_of(column.ty);
            if let (TypeKind::Domain(domain), true) = (&def.kind, def.ty() == column.ty) {
                column.default.clone_from(&domain.default);
            }
        }
        Ok(table)
    }

    /// Checks the values that a command gives to the triggers of a view. A table checks its rows.
    pub(super) fn check_domains_of_view(&mut self, modify: &mut Modify) -> SqlResult<()> {
        for (place, value) in modify.actions.iter_mut().flat_map(|action| &mut action.values) {
            if let Some(domain) = &modify.table.columns[*place].domain {
                *value = self.in_domain(std::mem::take(value), domain)?;
            }
        }
        Ok(())
    }
}
