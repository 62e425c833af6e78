-- The statements that made data.tar.gz with release 0.1.0, which damaged it. The last two ran side by
-- side, and the node ran on until its catalog was unreadable.
CREATE TABLE twice (n int UNIQUE DEFERRABLE INITIALLY DEFERRED);
BEGIN;
INSERT INTO twice VALUES (1), (1);
REINDEX TABLE twice;
COMMIT;
CREATE FUNCTION is_small(n int) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN true; END';
CREATE TABLE checked (id int PRIMARY KEY CHECK (is_small(id)));
INSERT INTO checked VALUES (1), (20);
CREATE OR REPLACE FUNCTION is_small(n int) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN n < 9; END';
CREATE DATABASE shop;
\c shop
CREATE TABLE t AS SELECT generate_series(1, 20) AS v;
CREATE FUNCTION slowly(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN FOR i IN 1..2000000 LOOP END LOOP; RETURN n + 1; END';
ALTER TABLE t ALTER v TYPE bigint USING slowly(v);
CREATE DATABASE copy TEMPLATE shop;
