SELECT count(*), sum(balance) FROM account;
SELECT count(*) FROM account WHERE balance BETWEEN -1000 AND 1000;
SELECT count(*), sum(id) FROM line;
SELECT id FROM line WHERE code(sku) IN ('ARTICLE 17', 'ARTICLE 19999') ORDER BY id;
SELECT * FROM sale ORDER BY id;
SELECT data FROM pg_logical_slot_peek_changes('lagging', NULL, NULL) WHERE data LIKE 'table public.sale:%';
