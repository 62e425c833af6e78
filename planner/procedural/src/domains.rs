//! The domains of the fields of records and of results. A row's type has only their base types.

use std::sync::Arc;

use quorate_bind::Declared;
use quorate_bind::tree::{OutColumn, Trigger};
use quorate_catalog::routines::Language;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use crate::activation::Activation;
use crate::plans::Work;
use crate::program::{QueryId, VariableId};

/// Where a record has got its fields from, if one of them has a domain.
#[derive(Clone)]
pub(crate) enum Origin {
    Query(Arc<[OutColumn]>),
    Expression(Arc<[(usize, Declared)]>),
    /// `NEW` and `OLD`
    Trigger(Arc<Trigger>),
}

impl Activation {
    fn origin(&self, variable: VariableId) -> Option<&Origin> {
        self.origins.iter().find(|(known, _)| *known == variable).map(|(_, origin)| origin)
    }

    /// The origin of the row that an expression has just given.
    pub fn origin_of(&self, value: QueryId) -> Option<Origin> {
        let plan = &self.lent[value].as_ref()?.plan;
        let fields = match (plan.only_variable(), &plan.work) {
            (Some(variable), _) => match self.origin(variable) {
                Some(origin) => return Some(origin.clone()),
                None if self.compiled.domain_fields[variable].is_empty() => return None,
                None => Arc::from(&self.compiled.domain_fields[variable][..]),
            },
            (None, Work::Expression(expression)) => Arc::clone(&expression.domain_fields),
            (None, _) => return None,
        };
        (!fields.is_empty()).then_some(Origin::Expression(fields))
    }

    /// The declaration of a variable's field, if that has a domain.
    pub fn domain_field(&self, variable: VariableId, place: usize) -> Option<Declared> {
        let among = |fields: &[(usize, Declared)]| {
            fields.iter().find(|(known, _)| *known == place).map(|(_, field)| field.clone())
        };
        let (ty, domain) = match self.origin(variable) {
            None => return among(&self.compiled.domain_fields[variable]),
            Some(Origin::Expression(fields)) => return among(fields),
            Some(Origin::Query(columns)) => {
                let column = columns.get(place)?;
                let def = self.host.context().catalog.type_by_id(column.domain?)?;
                (column.ty, def.domain_of(column.ty)?)
            }
            Some(Origin::Trigger(trigger)) => {
                let column = trigger.table.visible_columns().nth(place)?;
                (column.ty, column.domain.clone()?)
            }
        };
        Some(Declared { ty, domain: Some(domain) })
    }

    /// Checks the fields of a result, unless they come from columns that have their domains. Only
    /// an SQL function converts a NULL, and not one that may have the domain's type already.
    pub async fn check_result(
        &mut self,
        fields: &[Datum<'static>],
        of: &[OutColumn],
    ) -> SqlResult<()> {
        let compiled = Arc::clone(&self.compiled);
        for (place, field) in &compiled.result_fields {
            let Some(value) = fields.get(*place) else { continue };
            let column = of.get(*place);
            let known = column.and_then(|column| column.domain).map(|id| id.oid());
            let checks_null = compiled.def.language == Language::Sql
                && column.is_some_and(|column| !column.may_have_domain);
            if known != field.domain.as_ref().map(|domain| domain.oid)
                && (checks_null || !value.is_null())
            {
                self.converted((value.clone(), field.ty), field).await?;
            }
        }
        Ok(())
    }
}
