-- The statements that made data.tar.gz and backup.tar.gz. The nodes were then killed. The transaction is
-- still prepared in the data, and the backup lacks it.
CREATE TABLE parent (id int PRIMARY KEY, n int);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent);
INSERT INTO parent VALUES (1, 0), (2, 0), (3, 0);
ALTER TABLE parent SPLIT AT VALUES (2);
BEGIN;
UPDATE parent SET n = 1 WHERE id = 1;
INSERT INTO child VALUES (1, 2);
DELETE FROM parent WHERE id = 3;
PREPARE TRANSACTION 'kept';
