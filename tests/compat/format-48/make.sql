-- The statements that made data.tar.gz and backup.tar.gz. The first one has stored the level.
-- The migration would change each of these definitions if it took them for older ones.
CREATE TABLE "Ärzte" (id int PRIMARY KEY, name text);
CREATE UNIQUE INDEX by_divisor ON "Ärzte" (gcd(id, 1024));
INSERT INTO "Ärzte" VALUES (1, 'Ada'), (2, 'Ben');
CREATE FUNCTION doctors() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM Ärzte';
