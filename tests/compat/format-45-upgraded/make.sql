-- What data.tar.gz and backup.tar.gz were made with: `quorate demo --data-dir` of 87c64e4d opened the folder of ../format-32-released, and ran this file.
-- Run it with psql and `-v backup=URL`. Then four clients moved money between the ranges of `account`, and the demo was killed while they committed.
DROP TABLE IF EXISTS shop.after_backup;
CREATE DATABASE newer;
\c newer
CREATE EXTENSION cube;
CREATE EXTENSION intarray;
CREATE EXTENSION fuzzystrmatch;
CREATE TABLE vehicle (id int PRIMARY KEY, gone int, wheels int DEFAULT 4 CHECK (wheels > 0), since timestamptz DEFAULT '2020-02-02 00:00+00');
ALTER TABLE vehicle DROP COLUMN gone;
CREATE TABLE bicycle (gears int, wheels int DEFAULT 2) INHERITS (vehicle);
INSERT INTO vehicle (id) VALUES (1);
INSERT INTO bicycle (id, gears) VALUES (2, 21);
CREATE TYPE depth AS RANGE (subtype = float8);
CREATE TYPE grade AS ENUM ('low', 'high');
CREATE FUNCTION grade_of(int) RETURNS grade IMMUTABLE RETURN CASE WHEN $1 > 5 THEN 'high'::grade ELSE 'low'::grade END;
CREATE CAST (int AS grade) WITH FUNCTION grade_of(int);
CREATE FUNCTION near(a int, b int) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT abs(a - b) < 2';
CREATE OPERATOR <~> (leftarg = int, rightarg = int, function = near);
CREATE TABLE site (id int PRIMARY KEY, d depth, at point, area polygon, note xml, c cube, tags int[], name text);
INSERT INTO site SELECT g, depth(g, g + 1.5), point(g, -g), polygon(box(point(0, 0), point(g, g))), xmlelement(name n, g), cube(ARRAY[g, 1]::float8[]), ARRAY[g, g + 1], 'Straße ' || g
    FROM generate_series(1, 300) g;
CREATE INDEX site_grade ON site (grade_of(id));
CREATE INDEX site_sound ON site (soundex(name));
CREATE INDEX site_words ON site USING gin (to_tsvector('french', name));
CREATE VIEW beside AS SELECT id, id::grade AS grade FROM site WHERE id <~> 6;
CREATE TABLE "Ärzte" (Öl int);
INSERT INTO Ärzte VALUES (1);
REVOKE EXECUTE ON FUNCTION pg_sleep(float8) FROM PUBLIC;
CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL);
CREATE INDEX account_balance ON account (balance);
INSERT INTO account SELECT g, 100 FROM generate_series(1, 300) g;
CREATE TABLE promised (id int PRIMARY KEY, account int REFERENCES account);
CREATE TABLE loaded (id int PRIMARY KEY, v text);
-- PostgreSQL lacks the following statements.
ALTER TABLE account SPLIT AT VALUES (100), (200);
CREATE TABLE visit (id int PRIMARY KEY, ends timestamptz) WITH (ttl_expiration_expression = 'ends', ttl_job_cron = '@yearly');
INSERT INTO visit VALUES (1, '2999-01-01');
\c quorate
CREATE EXTENSION pg_cron;
SELECT cron.schedule('rare', '0 0 1 1 *', 'SELECT 1');
\c newer
INSERT INTO loaded SELECT g, repeat('v', 200) || g FROM generate_series(1, 50000) g;
\c quorate
BACKUP INTO :'backup';
CREATE TABLE shop.after_backup (id int PRIMARY KEY);
\c newer
BEGIN;
INSERT INTO promised VALUES (1, 300);
PREPARE TRANSACTION 'promise';
