INSERT INTO shelf VALUES (4), (6);
SELECT n FROM total ORDER BY n;
INSERT INTO aisle VALUES (2);
INSERT INTO aisle VALUES (3, '{-2}');
ALTER TABLE place ADD z int;
SELECT n, sizes, at FROM aisle;
DROP FUNCTION half;
