-- One statement a line. Each must succeed on PostgreSQL and give the same on Quorate.
-- $V and $W are literals of arbitrary text. $Nx is an arbitrary name that ends in x, quoted.
-- $Sx is a literal of that name, and $Rx a literal of the quoted name.
CREATE TABLE $Nt (id int PRIMARY KEY, $Nc text DEFAULT $V, d text CHECK (d <> $W), g text GENERATED ALWAYS AS ($Nc || $W) STORED, $Ns serial)
INSERT INTO $Nt (id) VALUES (1)
INSERT INTO $Nt (id, $Nc, d) VALUES (2, DEFAULT, $V::text), (3, lower($W), 'x'), (4, 'plain', (SELECT $V))
UPDATE $Nt SET d = 'never' WHERE $Nc = ($V || 'x')::text OR $Nc = $W::text || 'x'
UPDATE $Nt AS $Na SET d = concat($V, $Na.$Nc) WHERE $Na.$Nc = $V::text RETURNING $Nc, $W AS $Nr
UPDATE $Nt SET $Nc = DEFAULT, d = $Na.$Nb FROM (SELECT $V::text AS $Nb) $Na WHERE id = 3 RETURNING $Na.$Nb, g
DELETE FROM $Nt WHERE $Nc = lower($W) || 'x'
DELETE FROM $Nt USING (VALUES ($V::text)) $Na ($Nb) WHERE id = 4 AND d = $Nb RETURNING $Nb
INSERT INTO $Nt AS $Na (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET d = concat($V, excluded.$Nc) WHERE $Na.$Nc = $V::text RETURNING d
MERGE INTO $Nt $Na USING (VALUES (2, $V::text), (5, $W)) $Nb (id, $Ne) ON $Na.id = $Nb.id AND $Ne = $V WHEN MATCHED AND $Nc = $V THEN UPDATE SET $Nc = $W || $Ne WHEN NOT MATCHED THEN INSERT (id, $Nc) VALUES ($Nb.id, $V || $Ne)
WITH $Nw AS (UPDATE $Nt SET d = concat($V, 'w') WHERE id = 5 RETURNING $Nc) SELECT * FROM $Nw
SELECT * FROM $Nt ORDER BY id
-- The same tokens but for the quotes must not share a plan.
SELECT 'a' , 'b'
SELECT 'a'' , ''b'
SELECT 1 AS "a" , 2 AS "b"
SELECT 1 AS "a"" , 2 as ""b"
SELECT $V IN (SELECT $Nc FROM $Nt), $W = ANY (ARRAY[$V, $W]), $V > ALL (SELECT $W), ARRAY(SELECT $V), (1, $V) IN (SELECT id, $Nc FROM $Nt)
SELECT $V AS $Na INTERSECT ALL SELECT $Nc FROM $Nt WHERE $Nc <> $W
SELECT $Nc FROM $Nt GROUP BY $Nc HAVING max($Nc) IN (SELECT $V)
SELECT $Nc FROM $Nt ORDER BY $Nc = $V DESC FETCH FIRST 1 ROW WITH TIES
SELECT unnest(ARRAY[$V, $W]) AS $Na, generate_series(1, length($V) / length($V))
SELECT * FROM unnest(ARRAY[$V], ARRAY[$W]) WITH ORDINALITY AS $Na ($Nb, $Ne, n)
SELECT * FROM concat($V, $W) AS $Na
SELECT * FROM json_each_text(json_build_object($V, $W))
SELECT * FROM json_to_record(json_build_object($Sb, $V)) AS $Na ($Nb text)
SELECT $Nj.$Nc FROM ($Nt JOIN (SELECT $V::text AS $Nc) $Na USING ($Nc)) $Nj
SELECT count(*) FROM $Nt TABLESAMPLE BERNOULLI (100 + 0 * length($V))
SELECT to_json($Na) FROM (SELECT $V AS $Nb) $Na
SELECT $Nc, rank() OVER $Nw FROM $Nt WINDOW $Nw AS (ORDER BY $Nc = $V, id) ORDER BY id
WITH RECURSIVE $Nw ($Nb, n) AS (SELECT $V::text, 1 UNION ALL SELECT $Nb || $W, n + 1 FROM $Nw WHERE n < 2) SELECT * FROM $Nw
SELECT $Rt::regclass::text = quote_ident($St), pg_get_serial_sequence($Rt, $Ss) IS NOT NULL
PREPARE $Np (text) AS UPDATE $Nt SET d = concat($V, $1) WHERE $Nc = $V::text AND id = 1 RETURNING d
EXECUTE $Np (lower($W))
BEGIN
DECLARE $Nk CURSOR FOR SELECT $V AS $Na FROM $Nt WHERE id = 1 FOR UPDATE
FETCH $Nk
UPDATE $Nt SET d = concat('c', $V) WHERE CURRENT OF $Nk RETURNING d
SAVEPOINT $Nk
ROLLBACK TO $Nk
COMMIT
DO $do$ BEGIN IF $V <> $W THEN UPDATE $Nt SET d = concat('do', $V) WHERE id = 2; END IF; END $do$
SET app.text = $V
SELECT current_setting('app.text')
-- Stored definitions
CREATE UNIQUE INDEX $Ni ON $Nt (($Nc || $V), id) WHERE $Nc <> $W
INSERT INTO $Nt (id) VALUES (1) ON CONFLICT (($Nc || $V), id) WHERE $Nc <> $W DO NOTHING
SELECT id FROM $Nt WHERE $Nc || $V = $V || $V AND $Nc <> $W ORDER BY id
ALTER TABLE $Nt ADD $Ne text DEFAULT $W, ADD CONSTRAINT $Nk CHECK ($Nc <> 'k' || $V)
ALTER TABLE $Nt ALTER $Ne TYPE varchar(200) USING $Ne || $V
ALTER TABLE $Nt ALTER $Ne SET DEFAULT $V || $W
CREATE VIEW $Nv AS SELECT id, $Nc, $V AS $Na FROM $Nt WHERE $Nc <> $W
CREATE MATERIALIZED VIEW $Nm AS SELECT $W::text AS $Nb, $Na FROM $Nv WHERE id = 1
CREATE TABLE $Nq AS SELECT $V::text AS $Na
CREATE TABLE $Nf (id int CONSTRAINT $Nf REFERENCES $Nt ON UPDATE CASCADE ON DELETE SET NULL, $Na text)
INSERT INTO $Nf VALUES (1, $V), (2, $W)
ALTER TABLE $Nt RENAME $Nc TO $Nd
ALTER TABLE $Nt RENAME TO $Nu
UPDATE $Nu SET id = 10 WHERE id = 1
DELETE FROM $Nu WHERE id = 2
REFRESH MATERIALIZED VIEW $Nm
COMMENT ON TABLE $Nu IS $V
CREATE TYPE $Ny AS ENUM ($V, 'other')
CREATE DOMAIN $No AS text DEFAULT $V CHECK (VALUE <> $W)
ALTER DOMAIN $No ADD CONSTRAINT $Nk CHECK (VALUE <> 'k' || $V)
CREATE TYPE $Nz AS ($Na text, $Nb int)
CREATE SEQUENCE $Nn
CREATE TABLE $Nl (id int PRIMARY KEY DEFAULT nextval($Rn), e $Ny DEFAULT $V CHECK (e <> 'other'::$Ny OR e = $V), o $No, z $Nz)
INSERT INTO $Nl (z) VALUES (ROW($V, 1))
UPDATE $Nl SET e = $V WHERE (z).$Na = $V::text RETURNING e, o, (z).$Na
ALTER TYPE $Ny RENAME VALUE $V TO $W
ALTER TYPE $Ny RENAME TO $Nx
ALTER SEQUENCE $Nn RENAME TO $Nh
SELECT last_value FROM $Nh
CREATE TABLE $Np (id int, $Na text, v text DEFAULT $W) PARTITION BY LIST ($Na)
CREATE TABLE $Nb PARTITION OF $Np FOR VALUES IN ($V)
CREATE TABLE $Ng (LIKE $Np INCLUDING ALL)
ALTER TABLE $Np ATTACH PARTITION $Ng FOR VALUES IN ($W)
INSERT INTO $Np (id, $Na) VALUES (1, $V), (2, $W) RETURNING concat($Na, $V)
UPDATE $Np SET $Na = $W, v = concat($V, 'm') WHERE $Na = $V::text RETURNING v
DELETE FROM $Np WHERE v = $W::text
CREATE SCHEMA $Ns
SET search_path = $Ns, public
CREATE VIEW $Nw AS SELECT $V AS $Na, count(*) FROM $Nu WHERE $Nd <> $W
RESET search_path
-- The rest runs again on a copy of each database, which pg_dump has written into PostgreSQL.
INSERT INTO $Nu (id) VALUES ((SELECT max(id) + 1 FROM $Nu))
SELECT * FROM $Nu ORDER BY id
SELECT * FROM $Nv ORDER BY id
SELECT * FROM $Nm
SELECT * FROM $Nq
SELECT * FROM $Nf ORDER BY id
SELECT * FROM $Ns.$Nw
SELECT obj_description($Ru::regclass, 'pg_class')
INSERT INTO $Nl DEFAULT VALUES RETURNING *
INSERT INTO $Np (id, $Na) VALUES (3, $V), (4, $W) RETURNING *
