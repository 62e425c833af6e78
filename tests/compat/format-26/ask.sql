SELECT count(*), sum(kind), min(length(label)) FROM item;
SELECT kind FROM item WHERE id IN (1, 700) ORDER BY id;
INSERT INTO item VALUES (1000, 1, 'again') RETURNING id;
