//! The features that a table needs, with its columns, indexes, constraints and rules.

use quorate_txn::keys::SHORT_KEYS;
use quorate_types::keyenc::has_sort_bytes;
use quorate_types::value::value_from;
use quorate_types::{PgType, Simple};

use super::{Feature, Needs, needed_by_value};
use crate::indexes::{Exclusion, IndexColumn, IndexDef, IndexState, Method, Noted, Operator};
use crate::partitions::{Bound, Edge, PartitionOf, Partitioning, Strategy};
use crate::policies::{PolicyCommand, PolicyDef};
use crate::sharding::{Buckets, Reference, ShardGroup, Sharding};
use crate::tables::columns::{CheckDef, ColumnDef, DefaultExpr, DomainUse};
use crate::tables::foreign_keys::referring;
use crate::tables::key_types::KeyTypes;
use crate::tables::places::Places;
use crate::tables::rules::Rules;
use crate::tables::{Action, ForeignKeyDef, TableDef};
use crate::triggers::{Deferral, Enabled, Timing, TriggerDef, TriggerEvent, TriggerFunction};
use crate::views::Materialized;

impl Needs<'_> {
    pub(super) fn table(&mut self, table: &TableDef) {
        #[rustfmt::skip]
        let TableDef {
            id, name: _, version: _, storage_id, columns, indexes, next_column_id,
            next_index_id: _, comment, gc_window_s: _, replicas: _, constraints: _,
            storage_since: _, checks, foreign_keys, computed, materialized, before,
            not_null_then: _, valid_then: _, fills, held, partitioning, partition_of, resolved: _,
            sharding, reference, rules, locale, recorded: _, damage: _, places, expiry, parents,
        } = table;
        self.add_if(*places != Places::default(), Feature::Regions);
        self.add_if(locale.is_some(), Feature::Locales);
        self.add_if(expiry.is_some(), Feature::RowExpiry);
        self.add_if(!parents.is_empty(), Feature::Inheritance);
        self.texts(expiry.iter().map(|expiry| &expiry.sql));
        self.add_if(storage_id.0 & SHORT_KEYS != 0, Feature::ShortKeys);
        let has_dropped_column = *next_column_id as usize > columns.len() + computed.len() + 1;
        let is_altered = has_dropped_column || before.is_some() || comment.is_some();
        self.add_if(is_altered, Feature::AlteredTables);
        self.add_if(*held || table.is_copied(), Feature::Rewrites);
        self.add_if(!computed.is_empty(), Feature::Expressions);
        self.texts(fills.iter().map(|(_, sql)| sql));
        columns.iter().chain(computed).for_each(|column| self.column(column));
        indexes.iter().for_each(|index| self.index(table, index));
        self.checks(checks);
        foreign_keys.iter().for_each(|key| self.foreign_key(table, key));
        // A column that changes its type can make the keys of other tables convert.
        referring(self.catalog, *id).for_each(|(child, key)| self.foreign_key(child, key));
        if let Some(Materialized { sql, reads: _, uses: _, populated: _ }) = materialized {
            self.add(Feature::Views);
            self.text(sql);
        }
        if let Some(Partitioning { strategy, keys, computed_in: _ }) = partitioning {
            self.texts(keys);
            self.add(match strategy {
                Strategy::Range | Strategy::List => Feature::Partitions,
                Strategy::Hash => Feature::MoreKeys,
            });
        }
        if let Some(PartitionOf { parent: _, bound, spans: _, columns: _ }) = partition_of {
            self.bound(bound);
        }
        if let Some(Sharding { key: _, group: ShardGroup { id: _, name: _, buckets } }) = sharding {
            let (Buckets::Hash(_) | Buckets::Ranges { text: _, keys: _ }) = buckets;
            self.add(Feature::ShardGroups);
        }
        if let Some(Reference { is_wanted: _, is_frozen: _, thawed_at: _ }) = reference {
            self.add(Feature::ShardGroups);
        }
        self.rules(rules);
    }

    fn bound(&mut self, bound: &Bound) {
        self.add(Feature::Partitions);
        match bound {
            Bound::Range(from, to) => from.iter().chain(to).for_each(|edge| match edge {
                Edge::Min | Edge::Max => {}
                Edge::Value(sql) => self.number(sql.trim_matches('\'')),
            }),
            Bound::List(values) => {
                values.iter().for_each(|sql| self.number(sql.trim_matches('\'')));
            }
            Bound::Hash(..) => self.add(Feature::MoreKeys),
            Bound::Default => {}
        }
    }

    pub(super) fn column(&mut self, column: &ColumnDef) {
        #[rustfmt::skip]
        let ColumnDef {
            id: _, name: _, ty, nullable: _, default, hidden: _, domain, missing, identity,
            comment, generated, computed_in: _, recorded: _,
        } = column;
        self.ty(*ty);
        self.default_value(default.as_ref());
        domain.iter().for_each(|domain| self.domain(domain));
        self.add_if(missing.is_some() || comment.is_some(), Feature::AlteredTables);
        if let Some(Ok(value)) = missing.as_deref().map(|bytes| value_from(bytes, *ty)) {
            self.newest = self.newest.max(needed_by_value(&value, *ty).unwrap_or_default());
        }
        self.add_if(identity.is_some(), Feature::Sequences);
        self.add_if(generated.is_some(), Feature::Expressions);
        self.texts(generated);
    }

    pub(super) fn default_value(&mut self, default: Option<&DefaultExpr>) {
        self.is_in_default = true;
        self.texts(default.map(|DefaultExpr { sql }| sql));
        self.is_in_default = false;
    }

    pub(super) fn domain(&mut self, domain: &DomainUse) {
        let DomainUse { oid: _, name: _, nullable: _, checks, base, is_array } = domain;
        self.add(Feature::UserTypes);
        self.add_if(*is_array || base.is_some(), Feature::NestedTypes);
        self.checks(checks);
        base.iter().for_each(|base| self.domain(base));
    }

    pub(super) fn checks(&mut self, checks: &[CheckDef]) {
        for check in checks {
            #[rustfmt::skip]
            let CheckDef {
                name: _, sql, valid: _, comment: _, no_inherit: _, is_only_inherited: _,
            } = check;
            self.add(Feature::Constraints);
            self.text(sql);
        }
    }

    fn index(&mut self, table: &TableDef, index: &IndexDef) {
        #[rustfmt::skip]
        let IndexDef {
            id: _, name: _, columns, unique: _, constraint: _, state, primary: _, comment,
            predicate, include, nulls_equal, deferred, hash, noted, inverted, replaces, oid_number,
            stale, exclusion, ordered_as, training: _, recorded: _, is_filled: _,
        } = index;
        for IndexColumn { column, descending: _, nulls_first, class, collation: _ } in columns {
            self.add_if(nulls_first.is_some() || class.is_some(), Feature::Expressions);
            let sorts_anew = |ty| has_sort_bytes(ty) && ty != PgType::Simple(Simple::Citext);
            self.add_if(
                table.part(*column).is_some_and(|column| sorts_anew(column.ty)),
                Feature::MoreKeys,
            );
            let config = PgType::Simple(Simple::RegConfig);
            self.add_if(table.part(*column).is_some_and(|of| of.ty == config), Feature::TextSearch);
        }
        match state {
            IndexState::Building | IndexState::Public | IndexState::Unread => {}
            IndexState::DeleteOnly | IndexState::WriteOnly => self.add(Feature::OnlineIndexes),
            IndexState::Withdrawn => self.add(Feature::WithdrawnIndexes),
            IndexState::Loading | IndexState::Loaded => self.add(Feature::Parts),
        }
        self.add_if(comment.is_some(), Feature::AlteredTables);
        let has_options = predicate.is_some() || !include.is_empty() || *nulls_equal || *hash;
        self.add_if(has_options, Feature::Expressions);
        if let Some(Noted { sql: _, columns: _ }) = noted {
            self.add(Feature::Expressions);
        }
        self.add_if(deferred.is_some(), Feature::MoreKeys);
        match inverted {
            None => {}
            Some(Method::Gin | Method::Gist) => self.add(Feature::InvertedIndexes),
            Some(Method::SpGist | Method::Brin) => self.add(Feature::SearchTrees),
            Some(Method::Hnsw | Method::IvfFlat) => self.add(Feature::VectorIndexes),
        }
        let mut schemes = columns.iter().filter_map(|column| table.scheme(column));
        let has_new_terms =
            inverted.is_some() && schemes.any(|(of, _)| !of.is_of_earlier_formats());
        self.add_if(has_new_terms || ordered_as.is_some(), Feature::SearchTrees);
        let is_rebuilt = replaces.is_some() || oid_number.is_some() || *stale;
        self.add_if(is_rebuilt, Feature::ResolvedDefinitions);
        if let Some(Exclusion { method: _, parts }) = exclusion {
            for (operator, _) in parts {
                self.add(match operator {
                    Operator::Equal | Operator::Overlaps | Operator::Differs => Feature::Exclusions,
                    Operator::Adjacent => Feature::NewerSql,
                });
            }
        }
    }

    fn foreign_key(&mut self, child: &TableDef, key: &ForeignKeyDef) {
        use Action::{Cascade, NoAction, Restrict, SetDefault, SetNull};
        #[rustfmt::skip]
        let ForeignKeyDef {
            name: _, position: _, columns: _, parent, parent_columns: _,
            on_delete: NoAction | Restrict | Cascade | SetNull | SetDefault, on_update: _, full: _,
            valid: _, deferrable: _, deferred: _, comment: _, set_on_delete,
        } = key;
        self.add_if(!set_on_delete.is_empty(), Feature::NewerSql);
        self.add(Feature::Constraints);
        let Some(parent) = self.catalog.table_by_id(*parent) else { return };
        self.add_if(parent.partitioning.is_some(), Feature::PartitionedParents);
        let mut types = KeyTypes::of(key, child, parent).into_iter().flatten();
        self.add_if(types.any(KeyTypes::crosses_kinds), Feature::ConvertingKeys);
    }

    pub(super) fn rules(&mut self, rules: &Rules) {
        use PolicyCommand::{All, Delete, Insert, Select, Update};
        #[rustfmt::skip]
        let Rules {
            triggers, policies, has_row_security, forces_row_security, skips_foreign_keys,
        } = rules;
        self.add_if(*skips_foreign_keys, Feature::DisabledConstraints);
        triggers.iter().for_each(|trigger| self.trigger(trigger));
        self.add_if(*has_row_security || *forces_row_security, Feature::RowSecurity);
        for policy in policies {
            #[rustfmt::skip]
            let PolicyDef {
                id: _, name: _, command: All | Select | Insert | Update | Delete,
                is_restrictive: _, roles: _, using, check, comment: _,
            } = policy;
            self.add(Feature::RowSecurity);
            self.texts(using.iter().chain(check));
        }
    }

    fn trigger(&mut self, trigger: &TriggerDef) {
        use Deferral::{InitiallyDeferred, InitiallyImmediate, NotDeferrable};
        use TriggerEvent::{Delete, Insert, Truncate, Update};
        #[rustfmt::skip]
        let TriggerDef {
            name: _, timing, events, columns: _, is_for_each_row: _, condition,
            function, arguments: _, has_strangers_condition,
            enabled: Enabled::Origin | Enabled::Replica | Enabled::Always | Enabled::Never,
            constraint: None | Some(NotDeferrable | InitiallyImmediate | InitiallyDeferred),
            old_table, new_table, comment: _, exceptions,
        } = trigger;
        match function {
            TriggerFunction::BuiltIn(name) if name == crate::triggers::MODDATETIME => {
                self.add(Feature::SmallExtensions)
            }
            TriggerFunction::Routine(_) | TriggerFunction::BuiltIn(_) => {}
        }
        self.add_if(!exceptions.is_empty(), Feature::DisabledConstraints);
        self.add_if(*has_strangers_condition, Feature::Corrections);
        self.add(match timing {
            Timing::Before | Timing::After => Feature::Routines,
            Timing::InsteadOf => Feature::WritableViews,
        });
        events.iter().for_each(|(Insert | Delete | Update | Truncate)| self.add(Feature::Routines));
        self.add_if(old_table.is_some() || new_table.is_some(), Feature::TransitionTables);
        self.texts(condition);
    }
}
