SELECT set_config('lock_timeout', '100s', false);
SELECT count(*) FROM (SELECT pg_advisory_lock(7), pg_advisory_lock(8)) AS taken;
SELECT pg_advisory_unlock(7), pg_advisory_unlock(8);
ALTER TABLE job ADD COLUMN note text;
SELECT id, state FROM job;
