-- The statements that made data.tar.gz and backup.tar.gz: a table and an index that were ingested as
-- files, and later versions of some of their rows.
CREATE TABLE item (id int PRIMARY KEY, kind int, label text);
INSERT INTO item SELECT g, g % 7, repeat('x', 60) FROM generate_series(1, 4200) g;
ALTER TABLE item ALTER kind TYPE bigint;
CREATE INDEX by_kind ON item (kind);
UPDATE item SET kind = 9 WHERE id <= 3;
DELETE FROM item WHERE id > 4190;
