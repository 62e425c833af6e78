//! The names that formats 23 to 43 added to the built-in functions. Each hid the users' routines
//! that had it. Functions that are added now hide none.

use std::ops::Range;

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::routines::RoutineDef;
use quorate_syntax::names::folded;
use quorate_syntax::offsets::byte_at;
use quorate_syntax::tokens::tokenize;
use sqlparser::tokenizer::Token;

/// The names, each with the first format whose nodes all have them.
const NAMES: &[(u32, &str)] = &[
    (23, "hstore text2ltree unaccent"),
    (
        27,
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
    (
        28,
        "any_value armor dearmor decrypt decrypt_iv encrypt encrypt_iv hstore_to_json_loose \
         hstore_to_jsonb_loose hstore_to_matrix json_agg_strict json_array json_arrayagg \
         json_exists json_object_agg_strict json_object_agg_unique json_object_agg_unique_strict \
         json_query json_scalar json_serialize json_value jsonb_agg_strict \
         jsonb_object_agg_strict jsonb_object_agg_unique jsonb_object_agg_unique_strict lo_close \
         lo_creat lo_create lo_from_bytea lo_get lo_lseek lo_lseek64 lo_open lo_put lo_tell \
         lo_tell64 lo_truncate lo_truncate64 lo_unlink loread lowrite pg_check_large_object \
         pg_current_snapshot pg_current_xact_id pg_current_xact_id_if_assigned \
         pg_event_trigger_ddl_commands pg_event_trigger_dropped_objects pg_export_snapshot \
         pg_give_large_object pg_grant_large_object pg_is_json pg_json_column \
         pg_large_object_descriptor pg_large_object_size pg_list_large_objects \
         pg_prepare_large_objects pg_resize_large_object pg_search_config pg_search_lexize \
         pg_snapshot_xip pg_snapshot_xmax pg_snapshot_xmin pg_standard_json_array \
         pg_standard_json_object pg_visible_in_snapshot pg_xact_status pgp_sym_decrypt \
         pgp_sym_decrypt_bytea pgp_sym_encrypt pgp_sym_encrypt_bytea ts_filter ts_headline \
         ts_lexize ts_stat ts_token_type txid_current txid_current_if_assigned \
         txid_current_snapshot txid_snapshot_xip txid_snapshot_xmax txid_snapshot_xmin \
         txid_status txid_visible_in_snapshot uuid_extract_timestamp uuid_extract_version",
    ),
    (
        29,
        "pg_create_logical_replication_slot pg_drop_replication_slot pg_get_publication_tables \
         pg_get_replica_identity_index pg_logical_emit_message pg_logical_slot_get_binary_changes \
         pg_logical_slot_get_changes pg_logical_slot_peek_binary_changes \
         pg_logical_slot_peek_changes pg_permitted_name pg_replication_slot_advance",
    ),
    (
        32,
        "binary_quantize halfvec halfvec_add halfvec_concat halfvec_l2_squared_distance \
         halfvec_mul halfvec_negative_inner_product halfvec_sub hamming_distance jaccard_distance \
         l2_norm pg_hamming pg_jaccard subvector vector_add vector_concat \
         vector_l2_squared_distance vector_mul vector_negative_inner_product vector_sub",
    ),
    (
        38,
        "pg_ascii_pattern pg_ctid pg_initcap pg_jsonb_sort_key pg_lower pg_numbered_tid \
         pg_sequence_last_value pg_stat_get_analyze_count pg_stat_get_autoanalyze_count \
         pg_stat_get_autovacuum_count pg_stat_get_dead_tuples pg_stat_get_last_analyze_time \
         pg_stat_get_last_autoanalyze_time pg_stat_get_last_autovacuum_time \
         pg_stat_get_last_vacuum_time pg_stat_get_live_tuples pg_stat_get_mod_since_analyze \
         pg_stat_get_numscans pg_stat_get_tuples_deleted pg_stat_get_tuples_fetched \
         pg_stat_get_tuples_hot_updated pg_stat_get_tuples_inserted pg_stat_get_tuples_returned \
         pg_stat_get_tuples_updated pg_stat_get_vacuum_count pg_tid_key pg_tid_versions_agree \
         pg_upper pg_uuid_of_time uuid_generate_v1 uuid_generate_v1mc",
    ),
    (39, "like_escape"),
    (42, "pg_check_schedule"),
    (
        43,
        "_int_inter _int_union area boolop bound_box box box_above box_above_eq box_add box_below \
         box_below_eq box_center box_contain box_contain_pt box_contained box_distance box_div \
         box_eq box_ge box_gt box_intersect box_le box_left box_lt box_mul box_overabove \
         box_overbelow box_overlap box_overleft box_overright box_right box_same box_sub center \
         circle circle_above circle_add_pt circle_below circle_center circle_contain \
         circle_contain_pt circle_contained circle_distance circle_div_pt circle_eq circle_ge \
         circle_gt circle_le circle_left circle_lt circle_mul_pt circle_ne circle_overabove \
         circle_overbelow circle_overlap circle_overleft circle_overright circle_right \
         circle_same circle_sub_pt close_pb close_pl close_ps cube cube_cmp cube_contained \
         cube_contains cube_coord cube_coord_llur cube_dim cube_distance cube_enlarge cube_eq \
         cube_ge cube_gt cube_inter cube_is_point cube_le cube_ll_coord cube_lt cube_ne \
         cube_overlap cube_size cube_subset cube_union cube_ur_coord diagonal diameter difference \
         dist_bp dist_bs dist_cpoint dist_cpoly dist_lp dist_ls dist_pathp dist_pb dist_pc \
         dist_pl dist_polyc dist_polyp dist_ppath dist_ppoly dist_ps dist_sb dist_sl dist_sp \
         distance_chebyshev distance_taxicab dmetaphone dmetaphone_alt earth earth_box \
         earth_distance gc_to_sec geo_distance height icount idx intarray_del_elem \
         intarray_push_array intarray_push_elem inter_lb inter_sb inter_sl intset intset_subtract \
         intset_union_elem isclosed ishorizontal isopen isparallel isperp isvertical latitude \
         levenshtein levenshtein_less_equal line line_distance line_eq line_horizontal \
         line_interpt line_intersect line_parallel line_perp line_vertical ll_to_earth longitude \
         lseg lseg_center lseg_distance lseg_eq lseg_ge lseg_gt lseg_horizontal lseg_interpt \
         lseg_intersect lseg_le lseg_length lseg_lt lseg_ne lseg_parallel lseg_perp lseg_vertical \
         metaphone npoints on_pb on_pl on_ppath on_ps on_sb on_sl path path_add path_add_pt \
         path_contain_pt path_distance path_div_pt path_inter path_length path_mul_pt path_n_eq \
         path_n_ge path_n_gt path_n_le path_n_lt path_npoints path_sub_pt pclose pg_field_texts \
         pg_figure_part pg_is_document pg_standard_xmlelement pg_standard_xmlforest \
         pg_standard_xmlparse pg_standard_xmlpi pg_standard_xmlroot pg_standard_xmlserialize \
         pg_user_range pg_xml_binary point point_above point_add point_below point_distance \
         point_div point_eq point_horiz point_left point_mul point_ne point_right point_sub \
         point_vert poly_above poly_below poly_center poly_contain poly_contain_pt poly_contained \
         poly_distance poly_left poly_npoints poly_overabove poly_overbelow poly_overlap \
         poly_overleft poly_overright poly_right poly_same polygon popen pt_contained_circle \
         pt_contained_poly radius rboolop sec_to_gc slope sort sort_asc sort_desc soundex \
         subarray text_soundex uniq width xml_is_well_formed xml_is_well_formed_content \
         xml_is_well_formed_document xmlagg xmlcomment xmlconcat xmlconcat2 xmlexists xpath \
         xpath_exists",
    ),
];

/// The routines whose names have become built-in ones since a format.
pub(crate) fn hidden_since(catalog: &CatalogSnapshot, format: u32) -> Vec<&RoutineDef> {
    let added = NAMES.iter().filter(|(added, _)| format < *added);
    let names = Vec::from_iter(added.flat_map(|(_, names)| names.split(' ')));
    let hidden = catalog.routines().filter(|def| names.contains(&def.name.local()));
    hidden.map(AsRef::as_ref).collect()
}

/// Whether a body may call a built-in name without a schema, also in a text that it executes.
pub(crate) fn may_call(body: &str, name: &str) -> bool {
    let text = body.to_lowercase().replace('"', "");
    let continues = |sign: char| sign.is_alphanumeric() || matches!(sign, '_' | '.');
    text.match_indices(name).any(|(at, _)| {
        !text[..at].ends_with(continues) && text[at + name.len()..].trim_start().starts_with('(')
    })
}

/// The places in a body's own code where it calls this name without a schema.
pub(crate) fn unqualified_calls(body: &str, name: &str) -> Vec<Range<usize>> {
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
