-- What data.tar.gz was made with: `quorate demo --data-dir` of 87c64e4d ran this file. Then four clients moved money between the ranges of `account`,
-- a fifth ran `CREATE UNIQUE INDEX line_code ON line (code(sku))`, and the demo was killed while that index was being filled and the others committed.
CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL);
CREATE INDEX account_balance ON account (balance);
INSERT INTO account SELECT g, 100 FROM generate_series(1, 300) g;
ALTER TABLE account SPLIT AT VALUES (100), (200);
CREATE TABLE line (id int PRIMARY KEY, sku text NOT NULL);
INSERT INTO line SELECT g, 'article ' || g FROM generate_series(1, 20000) g;
ALTER TABLE line SPLIT AT VALUES (7000), (14000);
CREATE FUNCTION code(sku text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN upper(sku); END';
CREATE TYPE state AS ENUM ('open', 'paid');
CREATE TABLE sale (id int PRIMARY KEY, total int, state state DEFAULT 'open', note text);
CREATE PUBLICATION sales FOR TABLE sale;
-- Nobody reads the slot, so it lags behind changes of rows and of the schema.
SELECT slot_name FROM pg_create_logical_replication_slot('lagging', 'test_decoding');
INSERT INTO sale (id, total, note) VALUES (1, 10, 'first'), (2, 20, 'second');
ALTER TABLE sale DROP COLUMN note, ADD COLUMN day date DEFAULT '2020-02-02';
UPDATE sale SET state = 'paid' WHERE id = 1;
ALTER TYPE state RENAME VALUE 'paid' TO 'settled';
ALTER TABLE sale ALTER COLUMN total TYPE numeric(8, 2);
INSERT INTO sale (id, total, state) VALUES (3, 30.5, 'settled');
DELETE FROM sale WHERE id = 2;
