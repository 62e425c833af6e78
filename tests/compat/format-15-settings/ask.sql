SELECT * FROM grouped;
SELECT * FROM aliased;
REFRESH MATERIALIZED VIEW kept;
SELECT * FROM kept;
-- The index has been rebuilt for UTC.
EXPLAIN (COSTS OFF) SELECT id FROM e WHERE at::date = '2024-01-02';
SELECT id, day FROM e WHERE at::date = '2024-01-02';
-- The corrections that the changelog describes.
UPDATE e SET at = at;
SELECT id, day FROM e WHERE at::date = '2024-01-02';
UPDATE p SET at = at;
SELECT tableoid::regclass FROM p;
UPDATE d SET id = id;
SELECT tableoid::regclass FROM d WHERE id = 2;
-- This index cannot be rebuilt until its duplicate is gone.
SELECT id FROM u WHERE at::date = '2024-01-01' ORDER BY id;
REINDEX INDEX one_a_day;
DO $$ BEGIN INSERT INTO u VALUES (3, '2024-01-01 00:00+00'); EXCEPTION WHEN SQLSTATE '55000' OR unique_violation THEN NULL; END $$;
DELETE FROM u WHERE id = 2;
REINDEX INDEX one_a_day;
INSERT INTO u VALUES (3, '2024-01-01 00:00+00');
SELECT * FROM w;
\c tokyo
SET TimeZone = 'UTC';
INSERT INTO e VALUES ('2024-01-01 20:00+00') RETURNING day;
