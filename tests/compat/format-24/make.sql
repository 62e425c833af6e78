-- The statements that made data.tar.gz and backup.tar.gz: a sequence with one counter, one with
-- blocks, and the lease of a table lock.
CREATE TABLE event (id serial PRIMARY KEY, what text);
CREATE SEQUENCE cached CACHE 10;
BEGIN;
LOCK TABLE event;
INSERT INTO event (what) SELECT 'event ' || nextval('cached') FROM generate_series(1, 12);
COMMIT;
