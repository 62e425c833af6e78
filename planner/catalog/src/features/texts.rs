//! The features that stored SQL needs. Every node binds the text, so it may use only what the
//! oldest one knows. No pattern can enforce these lists: a release that adds a function or a form
//! of expression has to add it here.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::{tree, walk};
use quorate_types::collation::BYTEWISE;
use quorate_types::numeric::{Numeric, is_long};
use sqlparser::ast::{self, BinaryOperator, Expr, TypedString, Value, Visitor};

use super::{Feature, Needs};
use crate::expressions::WITH_SETTINGS;
use crate::names::{Names, public_alone};
use crate::types::syntax::pg_type;

/// The functions that releases have added, each with a feature whose nodes all have them.
const FUNCTIONS: [(Feature, &str); 10] = [
    (
        Feature::InvertedIndexes,
        "cidr current_schemas jsonb_concat jsonb_contained jsonb_contains jsonb_delete \
         jsonb_delete_path macaddr macaddr8 money oidvectortypes regclass timetz",
    ),
    (Feature::ResolvedDefinitions, "pg_listening_channels"),
    (Feature::ResolvedDefinitions, WITH_SETTINGS),
    (Feature::ExtensionTypes, "hstore text2ltree unaccent"),
    (
        Feature::CatalogTypes,
        "aclexplode current_query hashbpchar hashbpcharextended hashfloat4 hashfloat4extended \
         hashfloat8 hashfloat8extended hashint2 hashint2extended hashint4 hashint4extended \
         hashint8 hashint8extended hashname hashnameextended hashoid hashoidextended hashtext \
         hashtextextended jsonb_path_exists_tz jsonb_path_match_tz jsonb_path_query_array_tz \
         jsonb_path_query_first_tz jsonb_path_query_tz makeaclitem mxid_age \
         pg_column_is_updatable pg_column_size pg_current_wal_flush_lsn pg_current_wal_insert_lsn \
         pg_current_wal_lsn pg_describe_object pg_get_catalog_foreign_keys pg_get_object_address \
         pg_identify_object pg_identify_object_as_address pg_index_column_has_property \
         pg_index_has_property pg_indexam_has_property pg_last_committed_xact \
         pg_last_wal_receive_lsn pg_last_wal_replay_lsn pg_last_xact_replay_timestamp \
         pg_notification_queue_usage pg_partition_root pg_relation_is_updatable pg_reload_conf \
         pg_safe_snapshot_blocking_pids pg_settings_get_flags pg_wal_lsn_diff \
         pg_xact_commit_timestamp pg_xact_commit_timestamp_origin timeofday timestamp_hash \
         timestamp_hash_extended to_regcollation to_regnamespace to_regoper to_regoperator \
         to_regrole uuid_hash uuid_hash_extended",
    ),
    (Feature::TextSearch, "ts_filter ts_headline ts_lexize ts_stat"),
    (
        Feature::NewerSql,
        "any_value json_exists json_value json_query pg_json_column pg_is_json json_array \
         pg_standard_json_array pg_standard_json_object json_scalar json_serialize json_arrayagg \
         json_agg_strict jsonb_agg_strict uuid_extract_version uuid_extract_timestamp",
    ),
    (Feature::LargeObjects, "lo_creat lo_create lo_from_bytea lo_get lo_put lo_unlink lo_open"),
    (
        Feature::TransactionIds,
        "txid_current txid_current_if_assigned txid_status txid_current_snapshot \
         pg_current_xact_id pg_current_xact_id_if_assigned pg_xact_status pg_current_snapshot \
         pg_export_snapshot",
    ),
    (
        Feature::Replication,
        "pg_create_logical_replication_slot pg_drop_replication_slot pg_replication_slot_advance \
         pg_logical_slot_get_changes pg_logical_slot_peek_changes pg_logical_emit_message \
         pg_logical_slot_get_binary_changes pg_logical_slot_peek_binary_changes \
         pg_get_publication_tables pg_get_replica_identity_index",
    ),
];

/// Nodes could compute with the types before this one before they could store them.
const FIRST_UNKNOWN_TYPE: Feature = Feature::Collations;

impl Needs<'_> {
    pub(super) fn text(&mut self, sql: &str) {
        if let Ok(query) = tree::query(sql) {
            let _ = walk::visit(&*query, self);
        } else if let Ok(expr) = tree::expression(sql) {
            let _ = walk::visit(&expr, self);
        }
    }

    pub(super) fn texts<'t>(&mut self, texts: impl IntoIterator<Item = &'t String>) {
        texts.into_iter().for_each(|sql| self.text(sql));
    }

    pub(super) fn number(&mut self, digits: &str) {
        let number = Numeric::parse(digits);
        self.add_if(
            number.is_ok_and(|numeric| is_long(&numeric.to_bytes())),
            Feature::LongNumerics,
        );
    }

    fn cast(&mut self, to: &ast::DataType) {
        let Ok(ty) = pg_type(to, Names::new(self.catalog, &public_alone())) else { return };
        let mut stored = Needs::new(self.catalog);
        stored.ty(ty);
        self.newest =
            self.newest.max(stored.newest.filter(|feature| *feature >= FIRST_UNKNOWN_TYPE));
    }
}

impl Visitor for Needs<'_> {
    type Break = ();

    /// Nodes of formats 13 to 15 ignore `QUALIFY`.
    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        self.add_if(select.qualify.is_some(), Feature::ResolvedDefinitions);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(call) => {
                let name = call.name.0.last().and_then(|part| part.as_ident()).map(folded);
                let name = name.unwrap_or_default();
                for (feature, names) in FUNCTIONS {
                    self.add_if(names.split(' ').any(|added| added == name), feature);
                }
                self.add_if(call.null_treatment.is_some(), Feature::ResolvedDefinitions);
            }
            Expr::AnyOp { compare_op, .. } | Expr::AllOp { compare_op, .. } => {
                let is_custom = matches!(compare_op, BinaryOperator::Custom(_));
                self.add_if(is_custom, Feature::ResolvedDefinitions);
            }
            Expr::Identifier(name) if name.value.starts_with(quorate_syntax::frames::MARK) => {
                self.add(Feature::NewerSql)
            }
            Expr::Cast { data_type, expr, .. }
                if let Expr::Value(literal) = &**expr
                    && let Value::SingleQuotedString(name) = &literal.value
                    && data_type.to_string().ends_with("regconfig") =>
            {
                self.add_if(!matches!(&**name, "english" | "simple"), Feature::TextSearch);
            }
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                self.cast(data_type);
            }
            Expr::Value(literal) if let Value::Number(digits, _) = &literal.value => {
                self.number(digits);
            }
            Expr::Collate { collation, .. } => {
                let name = collation.0.last().and_then(|part| part.as_ident()).map(folded);
                let name = name.unwrap_or_default();
                self.add_if(!BYTEWISE.contains(&name.as_str()), Feature::Collations);
                self.add_if(self.catalog.system_collation(&name).is_some(), Feature::Locales);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
