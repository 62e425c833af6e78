-- The statements that made data.tar.gz and backup.tar.gz. The Raft log has commits in parts,
-- and a dropped table is recorded and not yet cleared.
CREATE TABLE reading (n int PRIMARY KEY, kind int);
INSERT INTO reading SELECT g, g % 7 FROM generate_series(1, 4200) g;
CREATE INDEX reading_kind ON reading (kind);
CREATE TABLE dropped (n int);
INSERT INTO dropped SELECT generate_series(1, 1100);
DROP TABLE dropped;
