CREATE TABLE city (id int PRIMARY KEY, gone int, name text COLLATE "tr-x-icu", code text COLLATE "C");
CREATE UNIQUE INDEX by_name ON city (lower(name));
CREATE INDEX by_code ON city (upper(code));
INSERT INTO city SELECT g, g, 'IRMAK ' || g, 'é' || g FROM generate_series(1, 120) g;
ALTER TABLE city DROP COLUMN gone;
CREATE TYPE sign AS (label text COLLATE "C");
CREATE TABLE post (id int PRIMARY KEY, sign sign);
INSERT INTO post VALUES (1, ROW('éa'));
CREATE VIEW ports AS
SELECT t.* FROM JSON_TABLE('[{"n": 1}, {"n": 2}]', '$[*]' COLUMNS (n int PATH '$.n')) t
WHERE JSON_EXISTS('[2]', '$[*] ? (@ == $n)' PASSING n AS n);
ALTER DATABASE quorate CONNECTION LIMIT 40;
