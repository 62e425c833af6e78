INSERT INTO node VALUES (1, 2);
INSERT INTO p VALUES (1, false), (2, false) RETURNING k, seen;
