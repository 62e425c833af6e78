SELECT count(*), sum(kind), max(length(label)) FROM item;
SELECT id FROM item WHERE kind = 9 ORDER BY id;
SELECT count(*) FROM item WHERE kind = 1;
INSERT INTO item VALUES (4200, 1, 'again') RETURNING id;
