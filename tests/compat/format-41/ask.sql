SELECT * FROM parent ORDER BY id;
SELECT count(*) FROM child;
UPDATE parent SET n = 2 WHERE id = 2 RETURNING id;
CHECK TABLE child;
