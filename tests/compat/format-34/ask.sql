SELECT * FROM bound;
SELECT relname, reloptions FROM pg_class WHERE relname IN ('bound', 'dropped', 'freed');
INSERT INTO bound VALUES (3, 'new');
SELECT * FROM bound;
