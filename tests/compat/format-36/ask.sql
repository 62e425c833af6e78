SELECT extname, extowner::regrole FROM pg_extension ORDER BY 1;
SELECT pubname, pubowner::regrole FROM pg_publication;
\connect shop
SELECT extname, extowner::regrole, extnamespace::regnamespace FROM pg_extension ORDER BY 1;
SELECT pubname, pubowner::regrole FROM pg_publication;
SELECT tablename, attnames, rowfilter FROM pg_publication_tables;
SELECT cfgowner::regrole, obj_description(oid, 'pg_ts_config') FROM pg_ts_config WHERE cfgname = 'plain';
SELECT id, dictionary FROM note WHERE to_tsvector('words.plain', body) @@ 'cats';
SELECT evtname, evtowner::regrole, evtfoid::regproc FROM pg_event_trigger;
DROP TABLE note;
