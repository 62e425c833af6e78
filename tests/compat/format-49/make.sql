-- The statements that made data.tar.gz and backup.tar.gz. The backup was taken before the first BEGIN.
-- The demo was killed while the session was open, so its grants, its lease and the prepared transaction name an epoch that has not ended.
CREATE TABLE job (id int PRIMARY KEY, state text);
CREATE TABLE payment (id int PRIMARY KEY);
INSERT INTO job VALUES (1, 'done');
BEGIN;
INSERT INTO payment VALUES (1);
PREPARE TRANSACTION 'payment';
SELECT pg_advisory_lock(7), pg_advisory_lock_shared(8);
BEGIN;
LOCK TABLE job;
INSERT INTO job VALUES (2, 'open');
