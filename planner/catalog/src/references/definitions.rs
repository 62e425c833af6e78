//! The references of each kind of definition.
//!
//! The patterns name every field, so that a new field does not compile until it is considered here.

use quorate_types::simple::composite::{RowDef, RowType};
use quorate_types::{PgType, UserRange};

use super::{Part, Referrer, Target, Text, Visitor};
use crate::expressions::texts::Role;
use crate::expressions::{parse, quoted};
use crate::extensions::Home;
use crate::ids::ColumnId;
use crate::indexes::IndexDef;
use crate::listed::operators::{Cast, Operator};
use crate::listed::publications::Member;
use crate::listed::{Listed, ListedDef};
use crate::partitions::key_sql;
use crate::policies::PolicyDef;
use crate::roles::{AccessDef, BuiltInGrants, DefaultPrivileges, Grant, On, RoleDef, Scope};
use crate::routines::aggregates::{AggregateDef, SupportFunction};
use crate::routines::{RoutineDef, RoutineType};
use crate::sequences::SequenceDef;
use crate::tables::TableDef;
use crate::tables::columns::{CheckDef, ColumnDef, DomainUse};
use crate::tables::rules::Rules;
use crate::triggers::{TriggerDef, TriggerFunction};
use crate::types::{DomainDef, TypeDef, TypeKind};
use crate::views::{Materialized, Reads, Uses, ViewDef};

/// Keeps the parts for which `keeps`, given their places, returns `true`.
fn retain<T>(parts: &mut Vec<T>, mut keeps: impl FnMut(usize, &mut T) -> bool) {
    let mut places = 0..;
    parts.retain_mut(|part| places.next().is_some_and(|place| keeps(place, part)));
}

fn expression(sql: &mut String, role: Role) -> Target<'_> {
    Target::Text(sql, Text::Expression(role))
}

/// A column as the target of an expression.
fn assigned(column: &ColumnDef) -> ColumnDef {
    ColumnDef::of(column.id, column.name.clone(), column.ty)
}

fn checks(checks: &mut Vec<CheckDef>, role: &Role, visit: Visitor<'_>) {
    retain(checks, |place, check| {
        visit(Part::Check(place), expression(&mut check.sql, role.clone()))
    });
}

fn domain_copy(domain: &mut DomainUse, ty: PgType, visit: Visitor<'_>) {
    for (checks, ty) in domain.checks_mut(ty) {
        checks.retain_mut(|check| {
            visit(Part::DomainCopy, expression(&mut check.sql, Role::DomainCheck(ty)))
        });
    }
}

fn defaults(columns: &mut [ColumnDef], visit: Visitor<'_>) {
    for (place, column) in columns.iter_mut().enumerate() {
        let role = Role::Default(assigned(column));
        column
            .default
            .take_if(|default| !visit(Part::Default(place), expression(&mut default.sql, role)));
        if let Some(domain) = &mut column.domain {
            domain_copy(domain, column.ty, visit);
        }
    }
}

fn columns(columns: &mut [ColumnDef], visit: Visitor<'_>) {
    for (place, column) in columns.iter_mut().enumerate() {
        let role = Role::Generated(assigned(column));
        #[rustfmt::skip]
        let ColumnDef {
            ty, domain, generated,
            id: _, name: _, nullable: _, default: _, hidden: _, missing: _, identity: _, comment: _,
            computed_in: _, recorded: _,
        } = column;
        visit(Part::Column(place), Target::Type(ty, domain.as_mut()));
        if let Some(sql) = generated {
            visit(Part::Generated(place), expression(sql, role));
        }
    }
}

/// Visits the expressions of indexes, and removes the indexes that use a removed one.
fn index_expressions(
    computed: &mut Vec<ColumnDef>,
    indexes: &mut Vec<IndexDef>,
    visit: Visitor<'_>,
) {
    computed.retain_mut(|column| {
        let part = Part::IndexExpression(column.id);
        let stays = visit(part, expression(&mut column.name, Role::IndexPart))
            && visit(part, Target::Type(&mut column.ty, column.domain.as_mut()));
        column.generated = Some(column.name.clone());
        indexes.retain(|index| stays || !index.uses_part(column.id));
        stays
    });
}

fn query(sql: &mut String, reads: &mut Reads, uses: &mut Option<Uses>, visit: Visitor<'_>) {
    reads.retain_mut(|(relation, _)| visit(Part::Query, Target::Object(relation)));
    visit(Part::Query, Target::Text(sql, Text::Query));
    let Some(Uses { columns, keys }) = uses else { return };
    for (mut relation, column) in std::mem::take(columns) {
        if visit(Part::QueryColumn(column), Target::Object(&mut relation)) {
            columns.insert((relation, column));
        }
    }
    for mut table in std::mem::take(keys) {
        if visit(Part::QueryKey, Target::Object(&mut table)) {
            keys.insert(table);
        }
    }
}

impl Referrer for Rules {
    fn references(&mut self, visit: Visitor<'_>) {
        let Self {
            triggers,
            policies,
            has_row_security: _,
            forces_row_security: _,
            skips_foreign_keys: _,
        } = self;
        retain(triggers, |place, trigger| {
            #[rustfmt::skip]
            let TriggerDef {
                function, condition, exceptions, has_strangers_condition: _,
                name: _, timing: _, events: _, columns: _, is_for_each_row: _, arguments: _,
                enabled: _, constraint: _, old_table: _, new_table: _, comment: _,
            } = trigger;
            exceptions.retain_mut(|(table, _)| visit(Part::TriggerState, Target::Object(table)));
            let part = Part::Trigger(place);
            let has_function = match function {
                TriggerFunction::Routine(id) => visit(part, Target::Object(id)),
                TriggerFunction::BuiltIn(_) => true,
            };
            has_function
                && condition.iter_mut().all(|sql| visit(part, expression(sql, Role::Trigger)))
        });
        retain(policies, |place, policy| {
            #[rustfmt::skip]
            let PolicyDef {
                roles, using, check, id: _, name: _, command: _, is_restrictive: _, comment: _,
            } = policy;
            let part = Part::Policy(place);
            // A policy without roles is for all, so it goes with its last role.
            let is_for_all = roles.is_empty();
            roles.retain_mut(|role| visit(part, Target::Role(role)));
            (is_for_all || !roles.is_empty())
                && using
                    .iter_mut()
                    .chain(check)
                    .all(|sql| visit(part, Target::Text(sql, Text::Policy)))
        });
    }
}

impl Referrer for TableDef {
    fn references(&mut self, visit: Visitor<'_>) {
        #[rustfmt::skip]
        let Self {
            columns: all_columns, checks: conditions, rules, computed, indexes, foreign_keys,
            partitioning, partition_of, parents, materialized, expiry,
            // A table that is being altered is neither changed nor copied in this state.
            before: _, not_null_then: _, valid_then: _, fills: _, held: _,
            id: _, name: _, version: _, storage_id: _, storage_since: _, next_column_id: _,
            next_index_id: _, comment: _, gc_window_s: _, replicas: _, constraints: _, resolved: _,
            places: _,
            sharding: _, reference: _, recorded: _, locale: _, damage: _,
        } = self;
        defaults(all_columns, visit);
        checks(conditions, &Role::Check, visit);
        expiry.take_if(|expiry| !visit(Part::Expiry, expression(&mut expiry.sql, Role::Expiry)));
        rules.references(visit);
        index_expressions(computed, indexes, visit);
        columns(all_columns, visit);
        retain(foreign_keys, |place, key| {
            visit(Part::ForeignKey(place), Target::Object(&mut key.parent))
        });
        for key in partitioning.iter_mut().flat_map(|partitioning| &mut partitioning.keys) {
            if all_columns.iter().any(|column| quoted(&column.name) == *key) {
                continue;
            }
            let mut sql = key.clone();
            visit(Part::PartitionKey, expression(&mut sql, Role::PartitionKey));
            if sql != *key {
                *key = parse(&sql).map_or(sql, |expr| key_sql(&expr));
            }
        }
        partition_of.take_if(|of| !visit(Part::Parent, Target::Object(&mut of.parent)));
        parents.retain_mut(|parent| visit(Part::Parent, Target::Object(parent)));
        if let Some(Materialized { sql, reads, uses, populated: _ }) = materialized {
            query(sql, reads, uses, visit);
        }
    }
}

impl Referrer for ViewDef {
    fn references(&mut self, visit: Visitor<'_>) {
        #[rustfmt::skip]
        let Self {
            columns: all_columns, sql, reads, uses, rules,
            id: _, name: _, comment: _, security_invoker: _, security_barrier: _, check_option: _,
        } = self;
        query(sql, reads, uses, visit);
        defaults(all_columns, visit);
        columns(all_columns, visit);
        rules.references(visit);
    }
}

impl Referrer for SequenceDef {
    fn references(&mut self, visit: Visitor<'_>) {
        #[rustfmt::skip]
        let Self {
            owner, id: _, name: _, ty: _, start: _, increment: _, min: _, max: _, cycle: _,
            cache: _, generation: _,
        } = self;
        owner.take_if(|(table, _)| !visit(Part::Parent, Target::Object(table)));
    }
}

impl Referrer for TypeDef {
    fn references(&mut self, visit: Visitor<'_>) {
        let Self { kind, id: _, name: _, yields_name: _ } = self;
        match kind {
            TypeKind::Domain(DomainDef {
                ty,
                base,
                default,
                checks: conditions,
                nullable: _,
                resolved: _,
                collation: _,
            }) => {
                visit(Part::Whole, Target::Type(ty, base.as_deref_mut()));
                let role = Role::Default(ColumnDef::of(ColumnId(0), String::from("value"), *ty));
                default.take_if(|default| {
                    !visit(Part::Default(0), expression(&mut default.sql, role))
                });
                if let Some(base) = base {
                    domain_copy(base, *ty, visit);
                }
                checks(conditions, &Role::DomainCheck(*ty), visit);
            }
            TypeKind::Composite(row) => {
                let mut def = RowDef::clone(&row.def());
                for (_, ty) in &mut def.fields {
                    visit(Part::Whole, Target::Type(ty, None));
                }
                *row = RowType::of(def);
            }
            TypeKind::Multirange(range) => {
                let mut ty = range.ty(false);
                visit(Part::Whole, Target::Type(&mut ty, None));
                *range = UserRange::in_type(ty).map_or(*range, |(copy, _)| copy);
            }
            TypeKind::Enum(_) | TypeKind::Range(_) => {}
        }
    }
}

fn declared_type(ty: &mut RoutineType, visit: Visitor<'_>) {
    if let RoutineType::Defined { id, is_array: _ } = ty {
        visit(Part::Whole, Target::Object(id));
    }
}

fn support_function(function: &mut SupportFunction, visit: Visitor<'_>) {
    if let SupportFunction::Routine(id) = function {
        visit(Part::Whole, Target::Object(id));
    }
}

impl Referrer for RoutineDef {
    fn references(&mut self, visit: Visitor<'_>) {
        #[rustfmt::skip]
        let Self {
            arguments, result, aggregate, body, form,
            id: _, name: _, overload: _, kind: _, returns_set: _, language: _, written: _,
            properties: _, comment: _,
        } = self;
        for ty in arguments.iter_mut().map(|argument| &mut argument.ty).chain([result]) {
            declared_type(ty, visit);
        }
        if let Some(AggregateDef { state, step, finish, initial: _, has_extra_arguments: _ }) =
            aggregate.as_deref_mut()
        {
            declared_type(state, visit);
            finish.iter_mut().chain([step]).for_each(|function| support_function(function, visit));
        }
        for argument in arguments {
            if let Some(sql) = &mut argument.default {
                let text = Text::Argument(argument.name.clone().unwrap_or_default(), argument.ty);
                visit(Part::Whole, Target::Text(sql, text));
            }
        }
        visit(Part::Whole, Target::Text(body, Text::Body(*form)));
    }
}

fn grants(grants: &mut Vec<Grant>, part: Part, visit: Visitor<'_>) {
    grants.retain_mut(|Grant { to, by, rights: _, options: _ }| {
        visit(Part::Grantor, Target::Role(by));
        to.iter_mut().all(|grantee| visit(part, Target::Role(grantee)))
    });
}

impl Referrer for AccessDef {
    fn references(&mut self, visit: Visitor<'_>) {
        let Self {
            on,
            owner,
            was_given: _,
            grants: of_object,
            columns,
            settings,
            defaults,
            // The migration makes definitions of these, and no copy has them.
            extensions: _,
            listed: _,
            built_in,
            sessions_max: _,
            comment: _,
        } = self;
        let (On::Object(id) | On::Database(id) | On::Public(id)) = on;
        visit(Part::Whole, Target::Object(id));
        visit(Part::Owner, Target::Role(owner));
        for list in of_object.iter_mut().chain(columns.iter_mut().map(|(_, list)| list)) {
            grants(list, Part::Grant, visit);
        }
        for BuiltInGrants { object: _, grants: list } in built_in {
            grants(list, Part::BuiltInGrant, visit);
        }
        settings.retain_mut(|setting| {
            setting.role.iter_mut().all(|role| visit(Part::Membership, Target::Role(role)))
        });
        defaults.retain_mut(|DefaultPrivileges { maker, scope, grants: list, sort: _ }| {
            grants(list, Part::DefaultPrivileges, visit);
            let has_schema = match scope {
                Scope::Schema(id) => visit(Part::DefaultPrivileges, Target::Object(id)),
                Scope::Database | Scope::Public => true,
            };
            has_schema && visit(Part::DefaultPrivileges, Target::Role(maker))
        });
    }
}

fn schema(home: &mut Home, part: Part, visit: Visitor<'_>) -> bool {
    match home {
        Home::Schema(id) => visit(part, Target::Object(id)),
        Home::Public | Home::Catalog => true,
    }
}

impl Referrer for ListedDef {
    fn references(&mut self, visit: Visitor<'_>) {
        let Self { body, id: _, oid: _, name: _, comment: _ } = self;
        match body {
            Listed::Configuration(mapping) => {
                for name in mapping.iter().flatten() {
                    visit(Part::Whole, Target::Dictionary(name));
                }
            }
            Listed::Dictionary(..) => {}
            Listed::EventTrigger(trigger) => {
                visit(Part::Whole, Target::Object(&mut trigger.function));
            }
            Listed::Publication(publication) => {
                let part = Part::Publication;
                publication.members.retain_mut(|Member { table, filter, columns: _ }| {
                    let filters = Part::RowFilter(*table);
                    visit(part, Target::Object(table))
                        && filter
                            .iter_mut()
                            .all(|sql| visit(filters, expression(sql, Role::Predicate)))
                });
                publication.members.sort_by_key(|member| member.table);
                publication.schemas.retain_mut(|home| schema(home, part, visit));
            }
            Listed::Extension(home) => _ = schema(home, Part::Whole, visit),
            Listed::Operator(operator) => {
                let Operator { operands, function, symbol: _, hints: _ } = &mut **operator;
                operands.iter_mut().for_each(|ty| declared_type(ty, visit));
                support_function(function, visit);
            }
            Listed::Cast(cast) => {
                let Cast { types, function, context: _ } = &mut **cast;
                types.iter_mut().for_each(|ty| declared_type(ty, visit));
                function.iter_mut().for_each(|function| support_function(function, visit));
            }
        }
    }
}

impl Referrer for RoleDef {
    fn references(&mut self, visit: Visitor<'_>) {
        #[rustfmt::skip]
        let Self {
            member_of,
            // The upgrade moves these to their databases, and no copy has them.
            defaults: _,
            id: _, name: _, can: _, sessions_max: _, password: _, valid_until_us: _,
            hides_routines: _, outlived_others: _, settings: _, comment: _,
        } = self;
        member_of.retain_mut(|member| visit(Part::Membership, Target::Role(&mut member.of)));
    }
}
