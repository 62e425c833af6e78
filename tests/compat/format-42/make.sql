-- The statements that made data.tar.gz and backup.tar.gz. The data also has the claims of the tasks,
-- and the timetable of the expiry, which has deleted the first row.
CREATE TABLE visit (id int PRIMARY KEY, at timestamptz) WITH (
    ttl_expiration_expression = $$at + interval '1 day'$$, ttl_job_cron = '* * * * * *');
INSERT INTO visit VALUES (1, '2000-01-01'), (2, 'infinity'), (3, NULL);
CREATE EXTENSION pg_cron;
SELECT cron.schedule('yearly', '@yearly', 'ANALYZE visit');
