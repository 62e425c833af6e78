-- Statements that use each feature of the storage format (proto/src/features.rs), one in each line.
-- The first statement of a block needs the block's format. Later blocks may use its objects.
-- The gateway's tests run each block below and at its format, and scripts/upgrade in a mixed cluster.
-- Blocks up to format 45 name no feature. They fill the cluster that scripts/upgrade upgrades.

-- format 1:
CREATE TABLE plain (id int PRIMARY KEY, n numeric, d numeric(9, 2), t text UNIQUE)
INSERT INTO plain VALUES (1, 1e75, 1.5, 'one'), (2, -2, 0, 'two')

-- format 5:
CREATE TABLE documents (id int PRIMARY KEY, body jsonb, list numeric[], at time)
INSERT INTO documents VALUES (1, '{"a": [1e75]}', '{-1e75}', '12:00')

-- format 6:
CREATE TYPE mood AS ENUM ('sad', 'happy')
CREATE DOMAIN positive AS int CHECK (value > 0)
CREATE TABLE typed (id int PRIMARY KEY, m mood, p positive)
INSERT INTO typed VALUES (1, 'happy', 7)

-- format 6:
CREATE TABLE counted (id serial PRIMARY KEY, n int)
INSERT INTO counted (n) VALUES (1), (2)

-- format 6:
CREATE TABLE child (id int PRIMARY KEY CHECK (id > 0), parent int REFERENCES plain)
INSERT INTO child VALUES (1, 1)

-- format 6:
ALTER TABLE plain ADD COLUMN late int NOT NULL DEFAULT 7

-- format 7:
CREATE VIEW first_rows AS SELECT id, t FROM plain WHERE id = 1
CREATE MATERIALIZED VIEW kept AS SELECT id FROM plain

-- format 7:
CREATE TABLE doubled (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED)
INSERT INTO doubled VALUES (21)

-- format 7:
ALTER TABLE counted ALTER n TYPE text USING n || '!'

-- format 8:
CREATE SCHEMA shop

-- format 8:
CREATE TABLE hosts (id int PRIMARY KEY, address inet, words tsvector)
INSERT INTO hosts VALUES (1, '10.0.0.1', 'a b')

-- format 9:
CREATE DATABASE other

-- format 9:
CREATE TABLE moments (id int PRIMARY KEY, at timestamp(3))
INSERT INTO moments VALUES (1, '2026-01-01 10:00:00.12345')

-- format 9:
CREATE INDEX by_late ON plain (late)
CREATE INDEX by_lower ON plain (lower(t)) WHERE id > 0

-- format 10:
CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY RANGE (id)
CREATE TABLE parted_low PARTITION OF parted FOR VALUES FROM (0) TO (10)
INSERT INTO parted VALUES (3)

-- format 10:
CREATE TABLE pointers (id int PRIMARY KEY, relation regclass)

-- format 11:
CREATE ROLE clerk
GRANT SELECT (id) ON plain TO clerk

-- format 12:
CREATE TYPE pair AS (a numeric, b text)
CREATE TABLE structured (id int PRIMARY KEY, p pair, r numrange, b bit(2))
INSERT INTO structured VALUES (1, (1.5, 'x'), '[1,2)', '01')

-- format 12:
CREATE TABLE by_interval (span interval PRIMARY KEY)
INSERT INTO by_interval VALUES ('1 day')

-- format 12:
CREATE TABLE deferred_keys (id int PRIMARY KEY, n int UNIQUE DEFERRABLE)

-- format 12:
ALTER SYSTEM SET extra_float_digits = 1

-- format 12:
DROP INDEX by_late

-- format 13:
CREATE VIEW invoked WITH (security_invoker) AS SELECT id FROM plain

-- format 14:
ALTER DATABASE other SET timezone = 'UTC'

-- format 14:
GRANT pg_read_all_stats TO clerk

-- format 14:
CREATE TABLE type_lists (id int PRIMARY KEY, types regtype[])

-- format 15:
CREATE INDEX by_body ON documents USING gin (body)
SELECT id FROM documents WHERE body ? 'a'

-- format 16:
CREATE TABLE converted (id numeric PRIMARY KEY, parent int REFERENCES converted)
INSERT INTO converted VALUES (1.0, 1)

-- format 17:
REINDEX INDEX by_lower
SELECT id FROM plain WHERE lower(t) = 'two' AND id > 0

-- format 17:
UPDATE plain SET d = 'NaN' WHERE id = 2

-- format 18:
CREATE FUNCTION plus(a int, b int) RETURNS int LANGUAGE sql AS 'SELECT a + b'
CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'
CREATE TRIGGER after_rows AFTER INSERT ON child FOR EACH ROW EXECUTE FUNCTION nothing()
SELECT plus(1, 2)

-- format 19:
CREATE AGGREGATE total(int) (sfunc = plus, stype = int, initcond = '0')
SELECT total(id) FROM plain

-- format 19:
CREATE TRIGGER after_all AFTER INSERT ON child REFERENCING NEW TABLE AS added EXECUTE FUNCTION nothing()

-- format 19:
CREATE DOMAIN small AS positive CHECK (value < 10)

-- format 19:
CREATE TABLE nested (id int PRIMARY KEY, inner_row doubled)
INSERT INTO nested VALUES (1, (2, 4))

-- format 19:
CREATE TABLE below_parted (id int PRIMARY KEY REFERENCES parted)
INSERT INTO below_parted VALUES (3)

-- format 20:
INSERT INTO doubled SELECT generate_series(100, 5000)

-- format 22:
CREATE TABLE tenant (id int PRIMARY KEY) WITH (shard_key = id, shard_group = shops)
INSERT INTO tenant VALUES (1), (2), (3)

-- format 22:
CREATE TABLE country (code text PRIMARY KEY) WITH (reference = true)
INSERT INTO country VALUES ('at')
CREATE TABLE grown (id int PRIMARY KEY, n numeric, t text)
INSERT INTO grown VALUES (1, 1e70, '[1e90]')
CREATE TABLE listed (n numeric PRIMARY KEY) PARTITION BY LIST (n)
CREATE TABLE squared (id int PRIMARY KEY, n numeric)
CREATE INDEX ON squared ((n * n))

-- format 23:
CREATE POLICY first_only ON plain USING (id = 1)
ALTER TABLE plain ENABLE ROW LEVEL SECURITY

-- format 23:
CREATE VIEW checked AS SELECT id FROM typed WHERE id < 10 WITH CHECK OPTION

-- format 23:
CREATE TRIGGER instead INSTEAD OF INSERT ON first_rows FOR EACH ROW EXECUTE FUNCTION nothing()

-- format 23:
CREATE TABLE booking (id int PRIMARY KEY, stay int4range, EXCLUDE USING gist (stay WITH &&))
INSERT INTO booking VALUES (1, '[1,3)')

-- format 23:
CREATE TABLE names (name text COLLATE "de-x-icu" PRIMARY KEY)
INSERT INTO names VALUES ('Ärger'), ('Bär'), ('apfel')
SELECT name FROM names ORDER BY name

-- format 23:
INSERT INTO plain (id, n) VALUES (3, 1e76)

-- format 23:
UPDATE documents SET list[2] = list[1] * 10

-- format 23:
UPDATE documents SET body = '{"a": [1e90]}'

-- format 23:
UPDATE structured SET p = (1e90, 'x')

-- format 23:
UPDATE structured SET r = numrange(1, 1e90)

-- format 23:
CREATE TABLE squares AS SELECT n * n AS square FROM plain WHERE id = 1

-- format 23:
INSERT INTO squared VALUES (1, 1e70)

-- format 23:
CREATE INDEX by_square ON grown ((n * n))
DROP INDEX by_square

-- format 23:
ALTER TABLE grown ADD COLUMN late numeric DEFAULT '1e90'
ALTER TABLE grown DROP COLUMN late

-- format 23:
ALTER TABLE grown ALTER t TYPE jsonb USING t::jsonb

-- format 23:
CREATE TABLE listed_long PARTITION OF listed FOR VALUES IN (1e90)

-- format 23:
CREATE VIEW sorted AS SELECT 'a' < 'B' COLLATE "de-x-icu" AS is_less

-- format 23:
CREATE TABLE tagged (id int PRIMARY KEY, tags hstore, at vector(2))
INSERT INTO tagged VALUES (1, 'a=>1', '[1,2]')

-- format 23:
CREATE VIEW depth AS SELECT nlevel('a.b')
CREATE TABLE unchecked (id int PRIMARY KEY, up int REFERENCES unchecked)

-- format 24:
ALTER TABLE unchecked DISABLE TRIGGER ALL
INSERT INTO unchecked VALUES (1, 2)
DELETE FROM unchecked

-- format 27:
CREATE TABLE positions (id int PRIMARY KEY, at pg_lsn, owner regrole)
INSERT INTO positions VALUES (1, '1/A', NULL)

-- format 27:
CREATE VIEW hashed AS SELECT hashtext('a')

-- format 28:
CREATE VIEW ordered AS SELECT t COLLATE "en_US" FROM plain
CREATE DATABASE ordered LOCALE 'en_US.UTF-8'

-- format 28:
CREATE TEXT SEARCH CONFIGURATION without_accents (COPY = french)
ALTER TEXT SEARCH CONFIGURATION without_accents ALTER MAPPING FOR word WITH unaccent, french_stem
CREATE TEXT SEARCH DICTIONARY shop.words (TEMPLATE = simple)

-- format 28:
CREATE INDEX ON plain USING gin (to_tsvector('german', t))

-- format 28:
CREATE TABLE outbox (id int PRIMARY KEY, txn xid8, seen pg_snapshot)
INSERT INTO outbox VALUES (1, pg_current_xact_id(), pg_current_snapshot())

-- format 28:
DO $$ BEGIN PERFORM lo_from_bytea(4711, 'large'); END $$
SELECT lo_get(4711)

-- format 28:
CREATE FUNCTION noticed() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN END $$
CREATE EVENT TRIGGER noticed ON sql_drop EXECUTE FUNCTION noticed()

-- format 28:
CREATE VIEW named AS SELECT json_value(body, '$.name') FROM documents
CREATE TABLE lap (id int PRIMARY KEY, took interval minute to second)

-- format 29:
CREATE PUBLICATION laps FOR TABLE plain
DO $$ BEGIN PERFORM pg_logical_emit_message(true, 'prefix', 'content'); END $$

-- format 30:
CREATE SUBSCRIPTION incoming CONNECTION 'host=/nowhere' PUBLICATION laps WITH (connect = false)

-- format 31:
CREATE TABLE near (id int PRIMARY KEY) WITH (shard_key = 'id', leaders = 'zone=a', "leaders.7" = 'zone=b')

-- format 31:
CREATE SCHEDULE kept FOR BACKUP INTO 'file:///nowhere/backups' RECURRING '@yearly' KEEP LAST 3

-- format 31:
ALTER SYSTEM SET max_connections = 5000

-- format 32:
CREATE TABLE halves (id int PRIMARY KEY, e halfvec(2))

-- format 35:
REVOKE EXECUTE ON FUNCTION pg_sleep_for(interval) FROM PUBLIC

-- The ranges or the upgrade decide about these features, so only scripts/upgrade runs the block.
-- nodes: DatabaseTokens QuietSlots CorrectedValues CatalogLevel SystemReplicas Epochs
CREATE EXTENSION pgcrypto SCHEMA shop
CREATE TABLE lease (span interval, ends text)
CREATE INDEX ON lease (to_date(ends, 'YYYY'))
CREATE VIEW rights AS SELECT relname, relacl FROM pg_class WHERE relname = 'lease'
CREATE INDEX ON plain USING brin (d)
ALTER DEFAULT PRIVILEGES GRANT SELECT ON SEQUENCES TO PUBLIC
DO $$ BEGIN PERFORM nextval('counted_id_seq'); END $$
PAUSE MOVES
RESUME MOVES
CREATE TABLE wide (id int PRIMARY KEY, parent int REFERENCES typed, body text)
INSERT INTO wide SELECT g, 1, repeat('x', 500) FROM generate_series(1, 2000) g
ALTER TABLE wide SPLIT AT VALUES (1000)
UPDATE wide SET body = body || 'y' WHERE id < 50
ALTER TABLE wide UNSPLIT ALL
CREATE TABLE loaded AS SELECT g AS id FROM generate_series(1, 5000) g
CREATE INDEX ON loaded (id)
CREATE TABLE filled (id int PRIMARY KEY, parent int REFERENCES typed, body text)
INSERT INTO filled SELECT g, 1, repeat('x', 2000) FROM generate_series(1, 5000) g
UPDATE filled SET body = body || 'y'
CREATE INDEX ON filled (parent)
CREATE TABLE embedded (id int PRIMARY KEY, e vector(2))
CREATE INDEX ON embedded USING hnsw (e vector_l2_ops)
INSERT INTO embedded VALUES (1, '[1,2]'), (2, NULL)
CREATE TABLE dropped AS SELECT * FROM wide
DROP TABLE dropped
CREATE TABLE streamed (id int PRIMARY KEY, code int UNIQUE)
CREATE PUBLICATION ordered FOR TABLE streamed
DO $$ BEGIN INSERT INTO streamed VALUES (1, 1); UPDATE streamed SET id = 2, code = 2; ALTER TABLE streamed ADD note text; END $$

-- format 41:
BEGIN; PREPARE TRANSACTION 'upgraded'
COMMIT PREPARED 'upgraded'
ALTER SYSTEM SET max_prepared_transactions = 500

-- format 42:
CREATE TABLE expiring (until timestamptz) WITH (ttl_expiration_expression = 'until')

-- format 42:
CREATE EXTENSION pg_cron
SELECT cron.schedule_in_database('yearly', '@yearly', 'SELECT 1', 'quorate', 'quorate')

-- format 43:
CREATE TABLE heir () INHERITS (plain)

-- format 43:
CREATE TYPE floatrange AS RANGE (SUBTYPE = float8)

-- format 43:
CREATE OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = int4eq)

-- format 43:
CREATE TABLE marked_up (body xml)

-- format 43:
CREATE TABLE drawn (place point)

-- format 43:
CREATE EXTENSION cube

-- format 46: ByteLocales
CREATE DATABASE ascii_only LOCALE 'C' TEMPLATE template0
