SELECT count(*), sum(kind), max(length(label)) FROM item;
SELECT id FROM item WHERE kind = 9 ORDER BY id;
SELECT count(*) FROM item WHERE label = repeat('x', 60) AND id < 100;
INSERT INTO item VALUES (4200, 1, 'again') RETURNING id;
CHECK TABLE item;
