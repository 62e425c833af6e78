-- The functions run as their caller. The policies and `check_job` keep it to its own jobs.

CREATE SCHEMA cron;
CREATE SEQUENCE cron.jobid_seq;
CREATE SEQUENCE cron.runid_seq;
CREATE TABLE cron.job (
    jobid int8 PRIMARY KEY DEFAULT nextval('cron.jobid_seq'),
    schedule text NOT NULL,
    command text NOT NULL,
    nodename text NOT NULL DEFAULT 'localhost',
    nodeport int4 NOT NULL DEFAULT coalesce(inet_server_port(), 0),
    database text NOT NULL DEFAULT current_database(),
    username text NOT NULL DEFAULT current_user,
    active bool NOT NULL DEFAULT true,
    jobname text,
    CONSTRAINT jobname_username_uniq UNIQUE (jobname, username)
);
CREATE TABLE cron.job_run_details (
    jobid int8,
    runid int8 PRIMARY KEY DEFAULT nextval('cron.runid_seq'),
    job_pid int4,
    database text,
    username text,
    command text,
    status text,
    return_message text,
    start_time timestamptz,
    end_time timestamptz
);
ALTER TABLE cron.job ENABLE ROW LEVEL SECURITY;
ALTER TABLE cron.job_run_details ENABLE ROW LEVEL SECURITY;
CREATE POLICY cron_job_policy ON cron.job USING (username = current_user);
CREATE POLICY cron_job_run_details_policy ON cron.job_run_details USING (username = current_user);
GRANT SELECT, DELETE ON cron.job, cron.job_run_details TO PUBLIC;
GRANT INSERT (schedule, command, database, username, active, jobname),
    UPDATE (schedule, command, database, username, active) ON cron.job TO PUBLIC;
GRANT SELECT ON SEQUENCE cron.jobid_seq, cron.runid_seq TO PUBLIC;
GRANT USAGE ON SEQUENCE cron.jobid_seq TO PUBLIC;

CREATE FUNCTION cron.check_job() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF pg_has_role((SELECT relowner FROM pg_class WHERE oid = tg_relid), 'USAGE') THEN
        RETURN NULL;
    ELSIF old.username <> current_user OR new.username <> current_user THEN
        RAISE 'must be superuser to change a job of another role' USING ERRCODE = '42501';
    ELSIF new.database <> coalesce(old.database, current_database())
        AND new.database <> current_database()
        AND NOT EXISTS (SELECT FROM pg_proc WHERE pronamespace = 'cron'::regnamespace
            AND proname IN ('schedule_in_database', 'alter_job')
            AND has_function_privilege(oid, 'EXECUTE'))
    THEN
        RAISE 'permission denied for function schedule_in_database' USING ERRCODE = '42501';
    END IF;
    PERFORM pg_check_schedule(new.schedule);
    RETURN NULL;
END $$;
CREATE TRIGGER check_job AFTER INSERT OR UPDATE OR DELETE ON cron.job
FOR EACH ROW EXECUTE FUNCTION cron.check_job();

CREATE FUNCTION cron.check_login(username text, database text) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    may_log_in bool := (SELECT rolcanlogin FROM pg_roles WHERE rolname = username);
    role_id oid := (SELECT oid FROM pg_roles WHERE rolname = username);
    known oid := (SELECT oid FROM pg_database WHERE datname = database);
BEGIN
    IF may_log_in IS NULL THEN
        RAISE 'role "%" does not exist', username USING ERRCODE = '42704';
    ELSIF NOT may_log_in THEN
        RAISE 'role "%" can not log in', username USING ERRCODE = '28000';
    ELSIF known IS NULL AND database <> 'postgres' THEN
        RAISE 'database "%" does not exist', database USING ERRCODE = '3D000';
    ELSIF NOT has_database_privilege(role_id, known, 'CONNECT') THEN
        RAISE 'User % does not have CONNECT privilege on %', username, database
        USING ERRCODE = '42501';
    END IF;
END $$;

CREATE FUNCTION cron.schedule_in_database(job_name text, schedule text, command text,
    database text, username text DEFAULT NULL, active bool DEFAULT true)
RETURNS int8 LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT pg_check_schedule($2), cron.check_login(coalesce($5, current_user), $4);
    INSERT INTO cron.job (jobname, schedule, command, database, username, active)
    VALUES ($1, $2, $3, $4, coalesce($5, current_user), coalesce($6, true))
    ON CONFLICT (jobname, username) DO UPDATE
    SET schedule = excluded.schedule, command = excluded.command, database = excluded.database
    RETURNING jobid
$$;

CREATE FUNCTION cron.schedule(job_name text, schedule text, command text)
RETURNS int8 LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT pg_check_schedule($2), cron.check_login(current_user, current_database());
    INSERT INTO cron.job (jobname, schedule, command) VALUES ($1, $2, $3)
    ON CONFLICT (jobname, username) DO UPDATE
    SET schedule = excluded.schedule, command = excluded.command, database = excluded.database
    RETURNING jobid
$$;

CREATE FUNCTION cron.schedule(schedule text, command text)
RETURNS int8 LANGUAGE sql STRICT SET search_path = pg_catalog, pg_temp AS $$
    SELECT cron.schedule(NULL::text, $1, $2)
$$;

CREATE FUNCTION cron.alter_job(job_id int8, schedule text DEFAULT NULL, command text DEFAULT NULL,
    database text DEFAULT NULL, username text DEFAULT NULL, active bool DEFAULT NULL)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    altered record;
BEGIN
    IF num_nonnulls($2, $3, $4, $5, $6) = 0 THEN
        RAISE 'no updates specified' USING ERRCODE = '22023',
        HINT = 'You must specify at least one job attribute to change when calling alter_job';
    END IF;
    PERFORM pg_check_schedule($2);
    UPDATE cron.job AS j SET schedule = coalesce($2, j.schedule), command = coalesce($3, j.command),
        database = coalesce($4, j.database), username = coalesce($5, j.username),
        active = coalesce($6, j.active)
    WHERE j.jobid = job_id RETURNING j.username, j.database INTO altered;
    IF NOT FOUND THEN
        RAISE 'Job % does not exist or you don''t own it', job_id USING ERRCODE = '42704';
    ELSIF num_nonnulls($4, $5) > 0 THEN
        PERFORM cron.check_login(altered.username, altered.database);
    END IF;
END $$;

CREATE FUNCTION cron.unschedule(job_id int8) RETURNS bool LANGUAGE plpgsql STRICT
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    DELETE FROM cron.job WHERE jobid = job_id;
    IF NOT FOUND THEN
        RAISE 'could not find valid entry for job %', job_id USING ERRCODE = '42704';
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION cron.unschedule(job_name text) RETURNS bool LANGUAGE plpgsql STRICT
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    DELETE FROM cron.job WHERE jobname = job_name AND username = current_user;
    IF NOT FOUND THEN
        RAISE 'could not find valid entry for job %', quote_literal(job_name) USING ERRCODE = '42704';
    END IF;
    RETURN true;
END $$;

REVOKE ALL ON FUNCTION cron.schedule_in_database, cron.alter_job FROM PUBLIC;
