ALTER DOMAIN level SET DEFAULT 2;
INSERT INTO Ärzte (id) VALUES (2);
SELECT id, fixed, follows, (place).y FROM "Ärzte" ORDER BY id;
SELECT id FROM Ärzte WHERE to_tsvector('greek', note) @@ to_tsquery('greek', 'ιστού');
SELECT '(1.5,2)'::point;
