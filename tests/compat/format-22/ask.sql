SELECT name, sum(total) FROM sale JOIN tenant ON tenant.id = tenant JOIN country ON code = country GROUP BY 1 ORDER BY 1;
SELECT max(total) FROM sale WHERE tenant = 7;
SELECT tenant FROM sale WHERE id = 42;
SELECT count(*) FROM word WHERE word IN ('w1', 'w2', 'w3', 'w11', 'w20');
SELECT count(*) FROM day WHERE day BETWEEN '2026-01-08' AND '2026-01-12';
SELECT reloptions FROM pg_class WHERE relname IN ('country', 'sale') ORDER BY relname;
