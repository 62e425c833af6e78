//! The names that releases have added to the built-in functions. Such a name hides a user's routine
//! that has it, and an older node cannot evaluate a stored text that calls it.

use std::ops::Range;

use quorate_proto::Feature;
use quorate_syntax::names::folded;
use quorate_syntax::offsets::byte_at;
use quorate_syntax::tokens::tokenize;
use sqlparser::tokenizer::Token;

use crate::routines::RoutineDef;
use crate::store::snapshot::CatalogSnapshot;

/// The names, each with a feature whose nodes all have them. A test compares them with the
/// registry.
const NAMES: &[(Feature, &str)] = &[
    (
        Feature::InvertedIndexes,
        "cidr current_schemas jsonb_concat jsonb_contained jsonb_contains jsonb_delete \
         jsonb_delete_path macaddr macaddr8 money oidvectortypes regclass timetz",
    ),
    (Feature::ResolvedDefinitions, "pg_listening_channels with_settings"),
    (Feature::ExtensionTypes, "hstore text2ltree unaccent"),
    (
        Feature::CatalogTypes,
        "aclexplode current_query hashbpchar hashbpcharextended hashfloat4 hashfloat4extended \
         hashfloat8 hashfloat8extended hashint2 hashint2extended hashint4 hashint4extended \
         hashint8 hashint8extended hashname hashnameextended hashoid hashoidextended hashtext \
         hashtextextended jsonb_path_exists_tz jsonb_path_match_tz jsonb_path_query_array_tz \
         jsonb_path_query_first_tz jsonb_path_query_tz makeaclitem mxid_age pg_changed_schema \
         pg_changed_session_user pg_changed_user pg_column_is_updatable pg_column_size \
         pg_current_wal_flush_lsn pg_current_wal_insert_lsn pg_current_wal_lsn pg_describe_object \
         pg_get_catalog_foreign_keys pg_get_object_address pg_identify_object \
         pg_identify_object_as_address pg_index_column_has_property pg_index_has_property \
         pg_indexam_has_property pg_last_committed_xact pg_last_wal_receive_lsn \
         pg_last_wal_replay_lsn pg_last_xact_replay_timestamp pg_notification_queue_usage \
         pg_partition_root pg_relation_is_updatable pg_reload_conf pg_safe_snapshot_blocking_pids \
         pg_settings_get_flags pg_wal_lsn_diff pg_xact_commit_timestamp \
         pg_xact_commit_timestamp_origin timeofday timestamp_hash timestamp_hash_extended \
         to_regcollation to_regnamespace to_regoper to_regoperator to_regrole uuid_hash \
         uuid_hash_extended",
    ),
    (Feature::TextSearch, "ts_filter ts_headline ts_lexize ts_stat"),
    (
        Feature::TransactionIds,
        "pg_current_snapshot pg_current_xact_id pg_current_xact_id_if_assigned pg_export_snapshot \
         pg_snapshot_xip pg_snapshot_xmax pg_snapshot_xmin pg_visible_in_snapshot pg_xact_status \
         txid_current txid_current_if_assigned txid_current_snapshot txid_snapshot_xip \
         txid_snapshot_xmax txid_snapshot_xmin txid_status txid_visible_in_snapshot",
    ),
    (
        Feature::LargeObjects,
        "lo_close lo_creat lo_create lo_from_bytea lo_get lo_lseek lo_lseek64 lo_open lo_put \
         lo_tell lo_tell64 lo_truncate lo_truncate64 lo_unlink loread lowrite \
         pg_check_large_object pg_give_large_object pg_grant_large_object \
         pg_large_object_descriptor pg_large_object_size pg_list_large_objects \
         pg_prepare_large_objects pg_resize_large_object",
    ),
    (Feature::EventTriggers, "pg_event_trigger_ddl_commands pg_event_trigger_dropped_objects"),
    (
        Feature::NewerSql,
        "any_value armor dearmor decrypt decrypt_iv encrypt encrypt_iv hstore_to_json_loose \
         hstore_to_jsonb_loose hstore_to_matrix json_agg_strict json_array json_arrayagg \
         json_exists json_object_agg_strict json_object_agg_unique json_object_agg_unique_strict \
         json_query json_scalar json_serialize json_value jsonb_agg_strict \
         jsonb_object_agg_strict jsonb_object_agg_unique jsonb_object_agg_unique_strict \
         pg_is_json pg_json_column pg_search_config pg_search_lexize pg_standard_json_array \
         pg_standard_json_object pgp_sym_decrypt pgp_sym_decrypt_bytea pgp_sym_encrypt \
         pgp_sym_encrypt_bytea ts_token_type uuid_extract_timestamp uuid_extract_version",
    ),
    (
        Feature::Replication,
        "pg_create_logical_replication_slot pg_drop_replication_slot pg_get_publication_tables \
         pg_get_replica_identity_index pg_logical_emit_message pg_logical_slot_get_binary_changes \
         pg_logical_slot_get_changes pg_logical_slot_peek_binary_changes \
         pg_logical_slot_peek_changes pg_permitted_name pg_replication_slot_advance",
    ),
    (
        Feature::HalfVectors,
        "binary_quantize halfvec halfvec_add halfvec_concat halfvec_l2_squared_distance \
         halfvec_mul halfvec_negative_inner_product halfvec_sub hamming_distance jaccard_distance \
         l2_norm pg_hamming pg_jaccard subvector vector_add vector_concat \
         vector_l2_squared_distance vector_mul vector_negative_inner_product vector_sub",
    ),
    (Feature::CaseRules, "pg_ascii_pattern pg_initcap pg_jsonb_sort_key pg_lower pg_upper"),
    (Feature::ColumnNumbers, "pg_ctid pg_numbered_tid pg_tid_key pg_tid_versions_agree"),
    (
        Feature::DatabaseLimits,
        "pg_sequence_last_value pg_stat_get_analyze_count pg_stat_get_autoanalyze_count \
         pg_stat_get_autovacuum_count pg_stat_get_dead_tuples pg_stat_get_last_analyze_time \
         pg_stat_get_last_autoanalyze_time pg_stat_get_last_autovacuum_time \
         pg_stat_get_last_vacuum_time pg_stat_get_live_tuples pg_stat_get_mod_since_analyze \
         pg_stat_get_numscans pg_stat_get_tuples_deleted pg_stat_get_tuples_fetched \
         pg_stat_get_tuples_hot_updated pg_stat_get_tuples_inserted pg_stat_get_tuples_returned \
         pg_stat_get_tuples_updated pg_stat_get_vacuum_count pg_uuid_of_time uuid_generate_v1 \
         uuid_generate_v1mc",
    ),
    (Feature::OrderedChanges, "like_escape"),
    (Feature::ScheduledSql, "pg_check_schedule"),
    (Feature::UserRanges, "pg_user_range"),
    (
        Feature::Xml,
        "pg_is_document pg_standard_xmlelement pg_standard_xmlforest pg_standard_xmlparse \
         pg_standard_xmlpi pg_standard_xmlroot pg_standard_xmlserialize pg_xml_binary \
         xml_is_well_formed xml_is_well_formed_content xml_is_well_formed_document xmlagg \
         xmlcomment xmlconcat xmlconcat2 xmlexists xpath xpath_exists",
    ),
];

/// The feature that came with a built-in name; `None` for an older name, or one that is not built
/// in.
pub fn added_with(name: &str) -> Option<Feature> {
    let entry = NAMES.iter().find(|(_, names)| names.split(' ').any(|added| added == name));
    entry.map(|(feature, _)| *feature)
}

/// Whether a cluster of a format lacked a built-in name.
pub fn is_added_since(format: u32, name: &str) -> bool {
    added_with(name).is_some_and(|feature| !feature.is_in(format))
}

impl CatalogSnapshot {
    /// The routines whose names have become built-in ones since a format.
    pub fn routines_hidden_since(&self, format: u32) -> Vec<&RoutineDef> {
        let all = self.routines().map(AsRef::as_ref);
        all.filter(|def: &&RoutineDef| is_added_since(format, def.name.local())).collect()
    }
}

/// Whether a body may call a built-in name without a schema, also in a text that it executes.
pub fn may_call(body: &str, name: &str) -> bool {
    let text = body.to_lowercase().replace('"', "");
    let continues = |sign: char| sign.is_alphanumeric() || matches!(sign, '_' | '.');
    text.match_indices(name).any(|(at, _)| {
        !text[..at].ends_with(continues) && text[at + name.len()..].trim_start().starts_with('(')
    })
}

/// The places in a body's own code where it calls this name without a schema.
pub fn unqualified_calls(body: &str, name: &str) -> Vec<Range<usize>> {
    let tokens = tokenize(body).unwrap_or_default();
    let is_at = |place: Option<usize>, wanted: &Token| {
        place.and_then(|place| tokens.get(place)).is_some_and(|found| found.token == *wanted)
    };
    let calls = tokens.iter().enumerate().filter(|(place, token)| {
        matches!(&token.token, Token::Word(word) if folded(&word.to_ident(token.span)) == name)
            && is_at(Some(place + 1), &Token::LParen)
            && !is_at(place.checked_sub(1), &Token::Period)
    });
    calls.map(|(_, token)| byte_at(token.span.start)..byte_at(token.span.end)).collect()
}
