-- The statements that made data.tar.gz and backup.tar.gz: rows that were ingested under
-- reservations, and an update whose parts were resolved into files.
CREATE TABLE item (id int PRIMARY KEY, kind int, label text);
INSERT INTO item SELECT g, g % 7, repeat('x', 9000) FROM generate_series(1, 1000) g;
UPDATE item SET kind = kind + 1;
DELETE FROM item WHERE id > 990;
