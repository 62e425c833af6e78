//! The features that the definitions other than tables need.

use quorate_types::pseudo::Pseudo;

use super::{Feature, Needs};
use crate::collations::CollationDef;
use crate::extensions::{Home, SMALL, cron};
use crate::listed::entry::{Entry, ExtensionEntry};
use crate::listed::{Listed, ListedDef};
use crate::roles::{
    AccessDef, Attributes, DatabaseSetting, DefaultGrant, DefaultPrivileges, Grant, Membership, On,
    RoleDef, Scope, Sort, predefined,
};
use crate::routines::aggregates::{AggregateDef, SupportFunction};
use crate::routines::{
    Argument, Language, Mode, Parallel, Properties, RoutineDef, RoutineKind, RoutineType,
    Volatility,
};
use crate::schemas::SchemaDef;
use crate::sequences::SequenceDef;
use crate::types::{DomainDef, TypeDef, TypeKind};
use crate::views::{CheckOption, ViewDef};

impl Needs<'_> {
    pub(super) fn user_type(&mut self, def: &TypeDef) {
        let TypeDef { id: _, name: _, kind, yields_name } = def;
        self.add_if(*yields_name, Feature::Corrections);
        match kind {
            TypeKind::Enum(_) => self.add(Feature::UserTypes),
            TypeKind::Domain(DomainDef {
                ty,
                nullable: _,
                default,
                checks,
                resolved: _,
                base,
                collation: _,
            }) => {
                self.add(if base.is_some() { Feature::NestedTypes } else { Feature::UserTypes });
                self.ty(*ty);
                self.default_value(default.as_ref());
                self.checks(checks);
                base.iter().for_each(|base| self.domain(base));
            }
            TypeKind::Composite(row) => self.ty(row.ty()),
            TypeKind::Range(_) | TypeKind::Multirange(_) => self.add(Feature::UserRanges),
        }
    }

    pub(super) fn collation(&mut self, def: &CollationDef) {
        let CollationDef { id: _, name: _, text: _ } = def;
        self.add(Feature::Collations);
    }

    pub(super) fn sequence(&mut self, sequence: &SequenceDef) {
        #[rustfmt::skip]
        let SequenceDef {
            id: _, name: _, ty, start: _, increment: _, min: _, max: _, cycle: _, cache: _,
            owner: _, generation: _,
        } = sequence;
        self.add(Feature::Sequences);
        self.ty(*ty);
    }

    pub(super) fn view(&mut self, view: &ViewDef) {
        #[rustfmt::skip]
        let ViewDef {
            id: _, name: _, columns, sql, reads: _, uses: _, comment: _, security_invoker,
            security_barrier, check_option, rules,
        } = view;
        self.add(Feature::Views);
        self.add_if(columns.iter().any(|column| column.default.is_some()), Feature::NewerSql);
        columns.iter().for_each(|column| self.column(column));
        self.text(sql);
        self.add_if(*security_invoker, Feature::InvokerViews);
        self.add_if(*security_barrier, Feature::WritableViews);
        match check_option {
            None => {}
            Some(CheckOption::Local | CheckOption::Cascaded) => self.add(Feature::WritableViews),
        }
        self.rules(rules);
    }

    pub(super) fn schema(&mut self, schema: &SchemaDef) {
        let SchemaDef { id: _, name, comment: _, locale } = schema;
        self.add_if(locale.is_some(), Feature::Locales);
        let is_bytewise = locale.as_ref().is_some_and(|locale| locale.language_order().is_none());
        self.add_if(is_bytewise, Feature::ByteLocales);
        self.add_if(name.local == crate::routines::built_in::LARGE_OBJECTS, Feature::LargeObjects);
        self.add(if name.database.is_some() { Feature::Databases } else { Feature::Schemas });
    }

    /// The body is not looked at. A node that cannot compile it fails the call.
    pub(super) fn routine(&mut self, routine: &RoutineDef) {
        #[rustfmt::skip]
        let RoutineDef {
            id: _, name: _, overload: _, kind, arguments, result, returns_set: _,
            language: Language::Sql | Language::PlPgSql, body: _, form: _, properties, comment: _,
            written: _, aggregate,
        } = routine;
        #[rustfmt::skip]
        let Properties {
            volatility: Volatility::Immutable | Volatility::Stable | Volatility::Volatile,
            is_strict: _, is_security_definer: _, is_leakproof: _,
            parallel: Parallel::Unsafe | Parallel::Restricted | Parallel::Safe, cost: _, rows: _,
            settings: _,
        } = properties;
        self.add(match kind {
            RoutineKind::Function | RoutineKind::Procedure => Feature::Routines,
            RoutineKind::Aggregate => Feature::Aggregates,
        });
        for Argument { name: _, mode, ty, default } in arguments {
            let (Mode::In | Mode::Out | Mode::InOut | Mode::Variadic | Mode::Table) = mode;
            self.routine_type(ty);
            self.texts(default);
        }
        self.routine_type(result);
        if let Some(aggregate) = aggregate {
            let AggregateDef { state, initial: _, step, finish: _, has_extra_arguments: _ } =
                &**aggregate;
            let (SupportFunction::Routine(_) | SupportFunction::BuiltIn(_)) = step;
            self.routine_type(state);
        }
    }

    fn routine_type(&mut self, ty: &RoutineType) {
        match ty {
            RoutineType::BuiltIn(ty) => self.ty(*ty),
            RoutineType::Pseudo(Pseudo::EventTrigger) => self.add(Feature::EventTriggers),
            RoutineType::Pseudo(
                Pseudo::Trigger
                | Pseudo::Record
                | Pseudo::RefCursor
                | Pseudo::AnyElement
                | Pseudo::AnyArray
                | Pseudo::AnyNonArray
                | Pseudo::AnyEnum
                | Pseudo::AnyCompatible
                | Pseudo::AnyCompatibleArray,
            )
            | RoutineType::Defined { id: _, is_array: _ } => {}
        }
    }

    pub(super) fn listed(&mut self, def: &ListedDef) {
        let ListedDef { id: _, oid: _, name, comment: _, body } = def;
        match body {
            Listed::Extension(_) if name.local() == cron::NAME => self.add(Feature::ScheduledSql),
            Listed::Extension(_) if SMALL.contains(&name.local()) => {
                self.add(Feature::SmallExtensions)
            }
            Listed::Operator(operator) => {
                operator.operands.iter().for_each(|ty| self.routine_type(ty));
                self.add(Feature::UserOperators);
            }
            Listed::Cast(cast) => {
                cast.types.iter().for_each(|ty| self.routine_type(ty));
                self.add(Feature::UserOperators);
            }
            Listed::Configuration(_)
            | Listed::Dictionary(..)
            | Listed::EventTrigger(_)
            | Listed::Publication(_)
            | Listed::Extension(_) => self.add(Feature::ListedDefinitions),
        }
    }

    pub(super) fn role(&mut self, role: &RoleDef) {
        #[rustfmt::skip]
        let RoleDef {
            id: _, name: _, can, sessions_max: _, password: _, valid_until_us: _, member_of,
            defaults, hides_routines, settings: _, comment: _,
            // A release that ignores it admits every name anyway.
            outlived_others: _,
        } = role;
        #[rustfmt::skip]
        let Attributes {
            superuser: _, inherit: _, create_role: _, create_db: _, login: _, replication: _,
            bypass_rls: _,
        } = can;
        self.add(if *hides_routines { Feature::Routines } else { Feature::Roles });
        for Membership { of, admin: _ } in member_of {
            self.add_if(predefined::oid(*of).is_some(), Feature::PredefinedRoles);
        }
        for DefaultGrant { schema: _, sort, grant } in defaults {
            self.grant(grant);
            match sort {
                Sort::Table | Sort::Sequence | Sort::Type | Sort::Schema | Sort::Database => {}
                Sort::Routine => self.add(Feature::Routines),
                Sort::Collation => self.add(Feature::Collations),
            }
        }
    }

    pub(super) fn access(&mut self, access: &AccessDef) {
        let AccessDef {
            on,
            owner: _,
            was_given: _,
            grants,
            columns,
            settings,
            defaults,
            extensions,
            listed,
            built_in,
            sessions_max,
            comment: _,
        } = access;
        let (On::Object(_) | On::Database(_) | On::Public(_)) = on;
        self.add(Feature::Roles);
        let on_columns = columns.iter().flat_map(|(_, grants)| grants);
        grants.iter().flatten().chain(on_columns).for_each(|grant| self.grant(grant));
        for DatabaseSetting { role: _, name, value: _ } in settings {
            self.add(Feature::DatabaseSettings);
            self.add_if(name == crate::tables::places::LEADERS_SETTING, Feature::Regions);
        }
        for DefaultPrivileges { maker: _, scope, sort: _, grants: _ } in defaults {
            let (Scope::Database | Scope::Public | Scope::Schema(_)) = scope;
            self.add(Feature::DatabaseDefaults);
        }
        for Entry { oid: _, name: _, owner: _, comment: _, body } in listed {
            self.add(match body {
                Listed::Configuration(_) | Listed::Dictionary(..) => Feature::TextSearch,
                Listed::EventTrigger(_) => Feature::EventTriggers,
                Listed::Publication(_) => Feature::Replication,
                Listed::Extension(_) => Feature::ListedDefinitions,
                Listed::Operator(_) | Listed::Cast(_) => Feature::UserOperators,
            });
        }
        self.add_if(!built_in.is_empty(), Feature::BuiltInRights);
        self.add_if(sessions_max.is_some(), Feature::DatabaseLimits);
        // An older release may drop the record, which leaves the extension in `public`.
        for ExtensionEntry { name: _, home, owner: _, comment: _ } in extensions {
            let (Home::Public | Home::Catalog | Home::Schema(_)) = home;
        }
    }

    fn grant(&mut self, grant: &Grant) {
        let Grant { to: _, by: _, rights: _, options: _ } = grant;
        self.add(Feature::Roles);
    }
}
