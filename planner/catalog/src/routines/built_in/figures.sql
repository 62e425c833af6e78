-- Single figures of the system views.

pg_sequence_last_value(sequence regclass) bigint
BEGIN
    IF NOT pg_catalog.has_sequence_privilege(sequence::oid, 'SELECT, USAGE') THEN
        RAISE 'permission denied for sequence %', sequence USING ERRCODE = '42501';
    END IF;
    RETURN (SELECT s.last_value FROM pg_catalog.pg_sequences s, pg_catalog.pg_class c, pg_catalog.pg_namespace n
        WHERE c.oid = sequence AND n.oid = c.relnamespace AND (s.schemaname, s.sequencename) = (n.nspname, c.relname));
END

pg_stat_get_live_tuples(relation oid) bigint stable
BEGIN
    RETURN greatest((SELECT reltuples FROM pg_catalog.pg_class WHERE oid = relation), 0);
END

pg_stat_get_dead_tuples(relation oid) bigint stable
BEGIN
    -- Old versions are not counted, as in pg_stat_all_tables.
    RETURN 0;
END

pg_stat_get_numscans(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT seq_scan FROM pg_catalog.pg_stat_all_tables WHERE relid = relation),
        (SELECT idx_scan FROM pg_catalog.pg_stat_all_indexes WHERE indexrelid = relation), 0);
END

pg_stat_get_tuples_returned(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT seq_tup_read FROM pg_catalog.pg_stat_all_tables WHERE relid = relation),
        (SELECT idx_tup_read FROM pg_catalog.pg_stat_all_indexes WHERE indexrelid = relation), 0);
END

pg_stat_get_tuples_fetched(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT idx_tup_fetch FROM pg_catalog.pg_stat_all_tables WHERE relid = relation),
        (SELECT idx_tup_fetch FROM pg_catalog.pg_stat_all_indexes WHERE indexrelid = relation), 0);
END

pg_stat_get_tuples_inserted(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT n_tup_ins FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_tuples_updated(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT n_tup_upd FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_tuples_deleted(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT n_tup_del FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_tuples_hot_updated(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT n_tup_hot_upd FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_mod_since_analyze(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT n_mod_since_analyze FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_analyze_count(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT analyze_count FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_autoanalyze_count(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT autoanalyze_count FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_vacuum_count(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT vacuum_count FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_autovacuum_count(relation oid) bigint stable
BEGIN
    RETURN coalesce((SELECT autovacuum_count FROM pg_catalog.pg_stat_all_tables WHERE relid = relation), 0);
END

pg_stat_get_last_analyze_time(relation oid) timestamptz stable
BEGIN
    RETURN (SELECT last_analyze FROM pg_catalog.pg_stat_all_tables WHERE relid = relation);
END

pg_stat_get_last_autoanalyze_time(relation oid) timestamptz stable
BEGIN
    RETURN (SELECT last_autoanalyze FROM pg_catalog.pg_stat_all_tables WHERE relid = relation);
END

pg_stat_get_last_vacuum_time(relation oid) timestamptz stable
BEGIN
    RETURN (SELECT last_vacuum FROM pg_catalog.pg_stat_all_tables WHERE relid = relation);
END

pg_stat_get_last_autovacuum_time(relation oid) timestamptz stable
BEGIN
    RETURN (SELECT last_autovacuum FROM pg_catalog.pg_stat_all_tables WHERE relid = relation);
END
