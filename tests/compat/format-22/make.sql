-- The statements that made data.tar.gz and backup.tar.gz: a group by hash, one by bounds, a key
-- without the shard key, and a reference table.
CREATE TABLE country (code text PRIMARY KEY, name text) WITH (reference = true);
CREATE TABLE tenant (id int PRIMARY KEY, country text REFERENCES country) WITH (shard_key = id, shard_group = shop);
CREATE TABLE sale (id int8 PRIMARY KEY, tenant int8 REFERENCES tenant, total int) WITH (shard_key = tenant, shard_group = shop);
CREATE INDEX sale_total ON sale (tenant, total);
CREATE TABLE word (word text PRIMARY KEY) WITH (shard_key = word, shard_buckets = 5);
CREATE TABLE day (day date PRIMARY KEY) WITH (shard_key = day, shard_bounds = '{2026-01-10,2026-01-20}');
INSERT INTO country VALUES ('fr', 'France'), ('pe', 'Peru');
INSERT INTO tenant SELECT g, CASE g % 2 WHEN 0 THEN 'fr' ELSE 'pe' END FROM generate_series(1, 20) g;
INSERT INTO sale SELECT g, g % 20 + 1, g * 10 FROM generate_series(1, 100) g;
INSERT INTO word SELECT 'w' || g FROM generate_series(1, 20) g;
INSERT INTO day SELECT date '2026-01-01' + g FROM generate_series(0, 29) g;
ALTER TABLE tenant SPLIT INTO 2;
