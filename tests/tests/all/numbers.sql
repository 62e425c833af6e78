-- Every place of the grammar that takes a number. `№` stands for each extreme number in turn. A line
-- is a list of statements between ` ;; `, and runs in a block that is rolled back, unless it begins
-- with `!`. The tables are those of numbers.rs.

-- Queries
SELECT №, -(№) ;; SELECT 0.№ ;; SELECT 1e№
SELECT №::int2 ;; SELECT №::oid ;; SELECT №::money ;; SELECT №::float4
SELECT №::bit(№)
SELECT №::regclass, №::regtype, №::regproc, №::regrole, №::regnamespace
SELECT $№
SELECT $№::int
PREPARE p AS SELECT $№ ;; DEALLOCATE p
PREPARE p (int) AS SELECT $1, $№::int ;; DEALLOCATE p
SELECT * FROM t LIMIT №
SELECT * FROM t OFFSET №
SELECT * FROM t LIMIT № OFFSET №
SELECT * FROM t ORDER BY a LIMIT №
SELECT * FROM t ORDER BY s LIMIT № OFFSET №
SELECT * FROM t ORDER BY s LIMIT 2 OFFSET №
SELECT * FROM t WHERE a = 1 ORDER BY k DESC LIMIT № OFFSET 1 FOR UPDATE SKIP LOCKED
SELECT * FROM t ORDER BY s FETCH FIRST № ROWS WITH TIES
SELECT * FROM t ORDER BY s OFFSET № ROWS FETCH NEXT № ROWS ONLY
SELECT * FROM large ORDER BY s LIMIT №
SELECT * FROM large ORDER BY s LIMIT № OFFSET №
SELECT s, count(*) FROM large GROUP BY 1 ORDER BY 2 LIMIT № OFFSET 1
SELECT DISTINCT s FROM large LIMIT №
SELECT * FROM large JOIN t USING (k) LIMIT № OFFSET №
SELECT * FROM parts ORDER BY k LIMIT № OFFSET 1
SELECT * FROM sharded ORDER BY k LIMIT № OFFSET 1
SELECT k FROM t UNION ALL SELECT k FROM t ORDER BY 1 LIMIT № OFFSET 1
SELECT * FROM (SELECT * FROM t LIMIT № OFFSET №) inner_rows LIMIT № OFFSET №
SELECT * FROM t, LATERAL (SELECT FROM t u WHERE u.a = t.k ORDER BY u.k LIMIT №) nearest
SELECT k FROM t ORDER BY v <-> '[1,2,3]' LIMIT №
SELECT k FROM t ORDER BY v <-> '[1,2,3]' LIMIT 2 OFFSET №
SELECT * FROM (SELECT row_number() OVER (ORDER BY s) n FROM t) numbered WHERE n <= №
SELECT * FROM t ORDER BY №
SELECT a FROM t GROUP BY №
SELECT a FROM t GROUP BY ROLLUP (№)
SELECT DISTINCT ON (№) a FROM t
SELECT k FROM t UNION SELECT 1 ORDER BY №
SELECT * FROM t WHERE k BETWEEN № AND № OR k > № OR a IN (№, 1) OR k = ANY (ARRAY[№])
SELECT * FROM t WHERE k + № > № - k
SELECT * FROM sharded WHERE k BETWEEN 0 AND №
SELECT * FROM parts WHERE k BETWEEN 0 AND №
SELECT * FROM t TABLESAMPLE BERNOULLI (№)
SELECT * FROM t TABLESAMPLE SYSTEM (50) REPEATABLE (№)
SELECT * FROM generate_series(1, №) LIMIT 1
SELECT * FROM generate_series(№, 1, -1) a, generate_series(1, №) b ORDER BY 1 LIMIT 0
EXPLAIN SELECT count(*) FROM generate_series(1, №) a JOIN generate_series(№, 1) b ON a = b
SELECT sum(k) OVER (ORDER BY k ROWS BETWEEN № PRECEDING AND № FOLLOWING) FROM t
SELECT sum(k) OVER (ORDER BY k ROWS BETWEEN № FOLLOWING AND № FOLLOWING) FROM t
SELECT sum(k) OVER (ORDER BY k ROWS BETWEEN № PRECEDING AND № PRECEDING EXCLUDE TIES) FROM t
SELECT sum(k) OVER (ORDER BY k RANGE BETWEEN № PRECEDING AND № FOLLOWING) FROM t
SELECT sum(k) OVER (ORDER BY k::int8 DESC RANGE BETWEEN № PRECEDING AND № FOLLOWING) FROM t
SELECT sum(k) OVER (ORDER BY k::numeric RANGE № PRECEDING), sum(k) OVER (ORDER BY k::float8 RANGE № PRECEDING) FROM t
SELECT sum(k) OVER (ORDER BY now() RANGE BETWEEN '№ days' PRECEDING AND '№ months' FOLLOWING) FROM t
SELECT sum(k) OVER (ORDER BY a GROUPS BETWEEN № PRECEDING AND № FOLLOWING) FROM t
SELECT lag(k, №) OVER (), lead(k, №) OVER () FROM t
SELECT nth_value(k, №) OVER (ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) FROM t
SELECT ntile(№) OVER () FROM t
SELECT percentile_cont(№) WITHIN GROUP (ORDER BY k), rank(№) WITHIN GROUP (ORDER BY k) FROM t
SELECT (ARRAY[1])[№], (ARRAY[1])[№:№], (ARRAY[[1]])[1:№][№:], ('[1]'::jsonb)[№], ('a'::name)[№]
SELECT substring('abc' FROM № FOR №), substring(B'101' FROM № FOR №)
SELECT overlay('abc' PLACING 'x' FROM № FOR №)
SELECT B'101' << №, B'101' >> №, 1 << №, 1::int8 >> №
SELECT U&'\+№' ;; SELECT E'\U№' ;; SELECT E'\№\x№'
SELECT INTERVAL '№' YEAR
SELECT INTERVAL '№:№' HOUR TO MINUTE
SELECT INTERVAL '1' SECOND (№)
SELECT INTERVAL (№) '1 day'
SELECT now() AT TIME ZONE INTERVAL '№ hours'
SELECT now() AT TIME ZONE '№'
SELECT current_timestamp(№), current_time(№), localtime(№), localtimestamp(№)
SELECT * FROM JSON_TABLE('[1]', '$[№]' PASSING № AS n COLUMNS (a varchar(№) PATH '$' DEFAULT № ON EMPTY))
SELECT JSON_VALUE('1', '$' RETURNING char(№))
! SELECT * FROM t AS OF SYSTEM TIME '-№s'
! SELECT * FROM t AS OF SYSTEM TIME '-№ days'

-- Types
SELECT 1::numeric(№)
SELECT 1::numeric(10, №)
SELECT 1::float(№)
SELECT length('a'::char(№))
SELECT 'a'::varchar(№), '{a}'::varchar(№)[]
SELECT length(B'1'::bit(№)), B'1'::varbit(№)
SELECT '[1]'::vector(№)
SELECT '[1]'::halfvec(№)
SELECT now()::timestamp(№), now()::timestamptz(№), now()::time(№), now()::timetz(№)
SELECT '1 day'::interval(№), '1 day'::interval day to second(№)
SELECT '{1}'::int[№] ;; SELECT '{1}'::int ARRAY[№]
SELECT 'varchar(№)'::regtype, to_regtype('numeric(№, №)')
CREATE TABLE n (a int[№][№], b char(№), c bit(№))
CREATE DOMAIN n AS varchar(№) DEFAULT № CHECK (length(VALUE) < №)

-- Writes
UPDATE t SET list[№] = 1 WHERE k = 1
UPDATE t SET list[№:№] = '{1}' WHERE k = 1
UPDATE t SET list[1:№] = '{1}' WHERE k = 1
UPDATE t SET document[№] = '1' WHERE k = 1
INSERT INTO t (k, list[№]) VALUES (100, 1)
INSERT INTO t (k, list[1:№][1:№]) VALUES (100, '{{1}}')
INSERT INTO t (k) VALUES (№)
INSERT INTO parts VALUES (№)
COPY t TO STDOUT (HEADER №)
COPY t TO STDOUT (FREEZE №, REJECT_LIMIT №)

-- Cursors
DECLARE c SCROLL CURSOR FOR TABLE t ;; FETCH № c ;; FETCH № c
DECLARE c SCROLL CURSOR FOR TABLE t ;; FETCH c ;; FETCH FORWARD № c ;; FETCH BACKWARD № c
DECLARE c SCROLL CURSOR FOR TABLE t ;; FETCH ABSOLUTE № c ;; FETCH RELATIVE № c
DECLARE c SCROLL CURSOR FOR TABLE t ;; FETCH c ;; MOVE RELATIVE № c ;; MOVE ABSOLUTE № c
DECLARE c CURSOR FOR TABLE t ;; MOVE c ;; MOVE № c ;; MOVE BACKWARD № c

-- Sequences
CREATE SEQUENCE n INCREMENT № ;; SELECT nextval('n'), nextval('n'), nextval('n')
CREATE SEQUENCE n CACHE № ;; SELECT nextval('n'), nextval('n')
CREATE SEQUENCE n INCREMENT № CACHE № CYCLE ;; SELECT nextval('n'), nextval('n'), nextval('n')
CREATE SEQUENCE n MINVALUE № ;; SELECT nextval('n'), nextval('n')
CREATE SEQUENCE n INCREMENT -1 MAXVALUE № CYCLE ;; SELECT nextval('n'), nextval('n')
CREATE SEQUENCE n AS int START № ;; SELECT nextval('n'), nextval('n')
CREATE SEQUENCE n ;; ALTER SEQUENCE n RESTART № ;; SELECT nextval('n'), nextval('n')
CREATE TABLE n (a int8 GENERATED ALWAYS AS IDENTITY (INCREMENT № CACHE №)) ;; INSERT INTO n SELECT FROM t

-- Tables and indexes
CREATE TABLE n (k int PRIMARY KEY) WITH (fillfactor = №)
CREATE TABLE n (k int PRIMARY KEY) WITH (autovacuum_analyze_threshold = №, parallel_workers = №)
CREATE TABLE n (k int PRIMARY KEY) WITH (replicas = №)
CREATE TABLE n (k int PRIMARY KEY) WITH (gc_window = №)
CREATE TABLE n (k int PRIMARY KEY) WITH (gc_window = '№ years')
CREATE TABLE n (k int PRIMARY KEY) WITH (shard_key = k, shard_buckets = №)
CREATE TABLE n (k int8 PRIMARY KEY) WITH (shard_key = k, shard_bounds = '{№}')
CREATE TABLE n (k int) PARTITION BY HASH (k) ;; CREATE TABLE n1 PARTITION OF n FOR VALUES WITH (MODULUS №, REMAINDER 0) ;; CREATE TABLE n2 PARTITION OF n FOR VALUES WITH (MODULUS №, REMAINDER 1) ;; SELECT FROM n WHERE k = 1 ;; INSERT INTO n VALUES (1)
CREATE TABLE n (k int) PARTITION BY HASH (k) ;; CREATE TABLE n1 PARTITION OF n FOR VALUES WITH (MODULUS 2, REMAINDER №)
CREATE TABLE n (k int8) PARTITION BY RANGE (k) ;; CREATE TABLE n1 PARTITION OF n FOR VALUES FROM (№) TO (MAXVALUE) ;; SELECT FROM n WHERE k > №
CREATE TABLE n (k int) ;; ALTER TABLE n ALTER k SET STATISTICS № ;; ANALYZE n
CREATE TABLE n (k int) ;; ALTER TABLE n ALTER k SET (n_distinct = №)
CREATE TABLE n (k int) ;; CREATE INDEX i ON n ((k + 1)) ;; ALTER INDEX i ALTER № SET STATISTICS №
CREATE TABLE n (k int, a int) ;; CREATE STATISTICS s ON k, a FROM n ;; ALTER STATISTICS s SET STATISTICS №
CREATE TABLE n (k int) ;; CREATE INDEX ON n (k) WITH (fillfactor = №)
CREATE TABLE n (k int) ;; CREATE INDEX ON n USING brin (k) WITH (pages_per_range = №)
CREATE TABLE n (k int[]) ;; CREATE INDEX ON n USING gin (k) WITH (gin_pending_list_limit = №)
CREATE TABLE n (s text) ;; CREATE INDEX ON n USING gist (s gist_trgm_ops (siglen = №))
CREATE TABLE n AS SELECT v FROM t ;; CREATE INDEX ON n USING ivfflat (v) WITH (lists = №)
CREATE TABLE n AS SELECT v FROM t ;; CREATE INDEX ON n USING hnsw (v vector_l2_ops) WITH (m = №, ef_construction = №)

-- Routines and roles
CREATE FUNCTION n() RETURNS SETOF int LANGUAGE sql COST № ROWS № AS 'SELECT 1' ;; SELECT FROM n() a JOIN n() b ON a = b
CREATE FUNCTION n(int) RETURNS int LANGUAGE sql AS 'SELECT $№' ;; SELECT n(1)
CREATE FUNCTION n(int) RETURNS int LANGUAGE sql RETURN $№ ;; SELECT n(1), pg_get_functiondef('n'::regproc)
CREATE FUNCTION n(int) RETURNS int LANGUAGE plpgsql AS 'DECLARE a ALIAS FOR $№; BEGIN RETURN $№; END' ;; SELECT n(1)
CREATE AGGREGATE n (int) (SFUNC = int4pl, STYPE = int, SSPACE = №, INITCOND = №)
CREATE VIEW n AS SELECT $№
DO 'BEGIN EXECUTE ''SELECT $№'' USING 1; END'
DO 'BEGIN FOR i IN №..№ BY № LOOP END LOOP; FOR i IN REVERSE 1..0 BY № LOOP END LOOP; END'
DO 'DECLARE a int[]; BEGIN FOREACH a SLICE № IN ARRAY ARRAY[1] LOOP END LOOP; END'
DO 'DECLARE a int[] := ARRAY[1]; BEGIN a[№] := 1; END'
DO 'DECLARE c SCROLL CURSOR FOR TABLE t; r record; BEGIN OPEN c; MOVE FORWARD № FROM c; FETCH ABSOLUTE № FROM c INTO r; MOVE RELATIVE № FROM c; END'
DO 'BEGIN RAISE SQLSTATE ''№''; END'
CREATE ROLE n CONNECTION LIMIT № SYSID №
CREATE ROLE n VALID UNTIL '№-01-01'
CREATE ROLE n PASSWORD 'SCRAM-SHA-256$№:YQ==$YQ==:YQ=='
! CREATE DATABASE n CONNECTION LIMIT № ENCODING № OID №
GRANT SELECT ON LARGE OBJECT № TO PUBLIC
COMMENT ON LARGE OBJECT № IS 'a'

-- Large objects
SELECT lo_create(№)
SELECT lo_create(7) ;; SELECT lo_put(7, №, 'a') ;; SELECT lo_get(7, 0, 1)
SELECT lo_from_bytea(7, 'a') ;; SELECT length(lo_get(7, №, 1)), length(lo_get(7, 0, №))
SELECT lo_from_bytea(7, 'a') ;; SELECT length(loread(lo_open(7, 262144), №))
SELECT lo_from_bytea(7, 'a') ;; SELECT lo_open(7, 393216) ;; SELECT lo_lseek64(0, №, 2), lo_lseek64(0, №, 1) ;; SELECT lowrite(0, 'a')
SELECT lo_from_bytea(7, 'a') ;; SELECT lo_open(7, 393216) ;; SELECT lo_truncate64(0, №) ;; SELECT loread(0, 1)
SELECT lo_open(7, №), lo_close(№)

-- Sessions and maintenance
SET LOCAL TIME ZONE № ;; SELECT now()::text
SET LOCAL TIME ZONE INTERVAL '№' HOUR ;; SELECT now()::text
SET LOCAL statement_timeout = '№d'
SET LOCAL work_mem = '№TB'
SET TRANSACTION SNAPSHOT '№-№-№'
EXPLAIN (ANALYZE №, FORMAT №) SELECT 1
! VACUUM (PARALLEL №) t

-- Quorate's own statements
! ALTER TABLE spare SPLIT AT VALUES (№) ;; ALTER TABLE spare UNSPLIT AT VALUES (№)
! ALTER TABLE sharded SPLIT INTO №
! ALTER TABLE sharded ISOLATE VALUES (1) TO NODE №
! SHOW LEADER FROM TABLE sharded FOR VALUES (№)
! ALTER RANGE № TRANSFER LEADER TO №
! ALTER RANGE 2 RELOCATE TO (№, №)
! ALTER RANGE № REPLACE REPLICA ON NODE №
! DRAIN NODE № ;; RECOMMISSION NODE №
! DECOMMISSION NODE №
! PAUSE JOB № ;; RESUME JOB № ;; CANCEL JOB №
! EXPLAIN STATEMENT №
! CREATE SCHEDULE n FOR BACKUP INTO 'file:///nowhere/backups' RECURRING '№ * * * *' KEEP LAST № FOR '№ days' ;; DROP SCHEDULE n
