-- The statements that made data.tar.gz and backup.tar.gz. The nodes were then killed, so their logs
-- have an entry with a sorted file, which they apply again.
CREATE TABLE item (id int PRIMARY KEY, kind int, label text);
INSERT INTO item SELECT g, g % 7, repeat('x', 60) FROM generate_series(1, 4200) g;
CREATE INDEX by_label ON item (label);
UPDATE item SET kind = 9 WHERE id <= 3;
DELETE FROM item WHERE id > 4190;
