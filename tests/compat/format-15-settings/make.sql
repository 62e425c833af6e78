-- The statements that made data.tar.gz and backup.tar.gz with `quorate demo` of 347aacd5.
CREATE TABLE r (id int PRIMARY KEY, a int, b text);
INSERT INTO r VALUES (1, 1, 'x');
CREATE VIEW grouped AS SELECT r.id, b, count(*) FROM r GROUP BY r.id;
CREATE VIEW aliased AS SELECT k FROM r t (j, k);
CREATE MATERIALIZED VIEW kept AS SELECT k FROM r t (j, k);
ALTER TABLE r ADD COLUMN c text;
ALTER TABLE r RENAME COLUMN b TO renamed;
CREATE TABLE e (id int PRIMARY KEY, at timestamptz, day date GENERATED ALWAYS AS (at::date) STORED);
CREATE INDEX by_day ON e ((at::date));
CREATE TABLE u (id int PRIMARY KEY, at timestamptz);
CREATE UNIQUE INDEX one_a_day ON u ((at::date));
CREATE TABLE p (id int, at timestamptz) PARTITION BY LIST ((at::date));
CREATE TABLE p_second PARTITION OF p FOR VALUES IN ('2024-01-02');
CREATE TABLE p_rest PARTITION OF p DEFAULT;
CREATE TABLE d (id int) PARTITION BY RANGE (id);
CREATE TABLE d_rest PARTITION OF d DEFAULT;
INSERT INTO d VALUES (2);
CREATE TABLE d_low PARTITION OF d FOR VALUES FROM (1) TO (5);
SET TimeZone = 'Asia/Tokyo';
INSERT INTO e SELECT i, timestamptz '2024-01-01 20:00+00' + i * interval '1 day' FROM generate_series(0, 199) i;
INSERT INTO u VALUES (1, '2024-01-01 20:00+00'), (2, '2024-01-01 10:00+00');
INSERT INTO p VALUES (1, '2024-01-01 20:00+00');
-- The expressions of these indexes fail with the default settings.
SET DateStyle = 'ISO, DMY';
CREATE TABLE w (id int PRIMARY KEY, day text, moment text);
CREATE INDEX by_text_day ON w ((day::date));
CREATE INDEX by_text_moment ON w ((moment::timestamptz));
INSERT INTO w VALUES (1, '25/12/2024', 'now');
-- This database states the time zone of its writers.
CREATE DATABASE tokyo;
ALTER DATABASE tokyo SET TimeZone = 'Asia/Tokyo';
\c tokyo
CREATE TABLE e (at timestamptz, day date GENERATED ALWAYS AS (at::date) STORED);
