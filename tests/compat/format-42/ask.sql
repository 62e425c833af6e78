SELECT id FROM visit ORDER BY id;
SELECT unnest(reloptions) FROM pg_class WHERE relname = 'visit';
SELECT jobid, jobname, schedule, command FROM cron.job;
SELECT cron.schedule('@yearly', 'SELECT 1') > 1;
SELECT cron.unschedule('yearly');
DROP EXTENSION pg_cron;
