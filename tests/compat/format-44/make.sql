-- The statements that made data.tar.gz and backup.tar.gz.
CREATE DOMAIN level AS int DEFAULT 1;
CREATE TYPE point AS (x int, y int);
CREATE TABLE Ärzte (id int PRIMARY KEY, fixed level DEFAULT 1, follows level, place public.point, note text);
CREATE INDEX ON Ärzte USING gin (to_tsvector('greek', note));
INSERT INTO Ärzte (id, place, note) VALUES (1, (1, 2), 'η ίδια του ιστού');
