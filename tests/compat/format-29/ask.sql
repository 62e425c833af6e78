SELECT pubname, pubinsert, pubupdate, pubtruncate FROM pg_publication ORDER BY 1;
SELECT pubname, schemaname, tablename, attnames, rowfilter FROM pg_publication_tables ORDER BY 1, 3;
SELECT count(*) FROM pg_replication_slots WHERE (slot_name, plugin) <> ('kept', 'pgoutput');
SELECT name FROM person ORDER BY id;
DELETE FROM log;
