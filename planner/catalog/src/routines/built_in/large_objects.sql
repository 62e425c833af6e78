-- Large objects, in two tables that the first one creates. Only superusers can use the tables.
-- A "definer" routine runs as the first role, and finds its caller's oid in large_objects.caller.
-- It calls no other definer. A page has 8,192 bytes; what a page lacks below the size is zeros.

pg_prepare_large_objects() void
BEGIN
    CREATE SCHEMA pg_large_objects;
    CREATE SEQUENCE pg_large_objects.oids START 1000000000 MAXVALUE 4294967295 CYCLE;
    CREATE TABLE pg_large_objects.objects (
        id oid PRIMARY KEY, size int8 NOT NULL, owner regrole NOT NULL,
        readers regrole[], writers regrole[]);
    CREATE TABLE pg_large_objects.pages (id oid, page int4, data bytea NOT NULL, PRIMARY KEY (id, page));
END

pg_check_large_object(object oid, action text) int8
DECLARE
    caller oid := current_setting('large_objects.caller');
    length int8;
    roles regrole[];
    is_superuser bool := (SELECT rolsuper FROM pg_roles WHERE oid = caller);
BEGIN
    IF to_regclass('pg_large_objects.pages') IS NULL THEN
        NULL;
    ELSIF action = 'read' THEN
        SELECT size, owner || readers INTO length, roles FROM pg_large_objects.objects WHERE id = object;
    ELSE
        SELECT size, owner || CASE action WHEN 'write' THEN writers END INTO length, roles
        FROM pg_large_objects.objects WHERE id = object FOR UPDATE;
    END IF;
    IF length IS NULL THEN
        RAISE 'large object % does not exist', object USING ERRCODE = '42704';
    ELSIF is_superuser OR EXISTS (
        SELECT FROM unnest(roles::oid[]) role WHERE role = 0 OR pg_has_role(caller, role, 'USAGE'))
    THEN
        RETURN length;
    ELSIF action = 'own' THEN
        RAISE 'must be owner of large object %', object USING ERRCODE = '42501';
    END IF;
    RAISE 'permission denied for large object %', object USING ERRCODE = '42501';
END

lo_create(object oid) oid definer
DECLARE
    chosen oid;
BEGIN
    IF to_regclass('pg_large_objects.pages') IS NULL THEN
        PERFORM pg_prepare_large_objects();
    END IF;
    LOOP
        INSERT INTO pg_large_objects.objects VALUES (
            CASE object WHEN 0 THEN nextval('pg_large_objects.oids')::oid ELSE object END,
            0, current_setting('large_objects.caller')::oid)
        ON CONFLICT DO NOTHING RETURNING id INTO chosen;
        IF chosen IS NOT NULL THEN
            RETURN chosen;
        ELSIF object <> 0 THEN
            RAISE 'large object % already exists', object USING ERRCODE = '23505';
        END IF;
        -- A dump has brought this oid, so the search goes on behind its run of oids.
        PERFORM setval('pg_large_objects.oids', min(a.id::int8)) FROM pg_large_objects.objects a
        WHERE a.id >= currval('pg_large_objects.oids')::oid AND NOT EXISTS (
            SELECT FROM pg_large_objects.objects b WHERE b.id = least(a.id::int8 + 1, 4294967295)::oid);
    END LOOP;
END

lo_unlink(object oid) int4 definer
BEGIN
    PERFORM pg_check_large_object(object, 'own');
    DELETE FROM pg_large_objects.pages WHERE id = object;
    DELETE FROM pg_large_objects.objects WHERE id = object;
    PERFORM pg_outdate_large_object(object);
    RETURN 1;
END

pg_large_object_size(object oid, writes bool) int8 definer
BEGIN
    RETURN pg_check_large_object(object, CASE WHEN writes THEN 'write' ELSE 'read' END);
END

lo_get(object oid, start int8, length int4) bytea definer
DECLARE
    stop int8 := least(pg_check_large_object(object, 'read'), start + length);
    first int4 := least(start, stop) / 8192;
    last int4 := (stop - 1) / 8192;
BEGIN
    IF length < 0 THEN
        RAISE 'requested length cannot be negative' USING ERRCODE = '22023';
    ELSIF start < 0 THEN
        RAISE 'invalid large object seek target: %', start USING ERRCODE = '22023';
    ELSIF start >= stop THEN
        RETURN '';
    END IF;
    RETURN (
        SELECT substr(string_agg(
            coalesce(data, '') || decode(repeat('00', 8192 - coalesce(length(data), 0)), 'hex'),
            '' ORDER BY number), (start % 8192)::int4 + 1, (stop - start)::int4)
        FROM generate_series(first, last) number LEFT JOIN (
            SELECT page, data FROM pg_large_objects.pages
            WHERE id = object AND page BETWEEN first AND last) stored ON page = number);
END

lo_put(object oid, start int8, bytes bytea) void definer
DECLARE
    stop int8 := start + length(bytes);
    first int4;
    last int4;
BEGIN
    PERFORM pg_check_large_object(object, 'write');
    IF start < 0 OR stop > 4398046509056 THEN
        RAISE 'invalid large object seek target: %', start USING ERRCODE = '22023';
    ELSIF start = stop THEN
        RETURN;
    END IF;
    first := start / 8192;
    last := (stop - 1) / 8192;
    INSERT INTO pg_large_objects.pages
    SELECT object, number, overlay(
        coalesce(data, '') || decode(repeat('00', skipped - coalesce(length(data), 0)), 'hex')
        PLACING substr(bytes, (number * 8192::int8 + skipped - start)::int4 + 1, 8192 - skipped)
        FROM skipped + 1)
    FROM (SELECT number, CASE number WHEN first THEN (start % 8192)::int4 ELSE 0 END
        FROM generate_series(first, last) number) written (number, skipped)
    LEFT JOIN (SELECT page, data FROM pg_large_objects.pages
        WHERE id = object AND page IN (first, last)) stored ON page = number
    ON CONFLICT (id, page) DO UPDATE SET data = excluded.data;
    UPDATE pg_large_objects.objects SET size = greatest(size, stop) WHERE id = object;
    PERFORM pg_outdate_large_object(object);
END

pg_resize_large_object(object oid, length int8) void definer
DECLARE
    last int4;
BEGIN
    PERFORM pg_check_large_object(object, 'write');
    IF length NOT BETWEEN 0 AND 4398046509056 THEN
        RAISE 'invalid large object truncation target: %', length USING ERRCODE = '22023';
    END IF;
    last := length / 8192;
    DELETE FROM pg_large_objects.pages WHERE id = object AND page > last;
    UPDATE pg_large_objects.pages SET data = substr(data, 1, (length % 8192)::int4)
    WHERE id = object AND page = last;
    UPDATE pg_large_objects.objects SET size = length WHERE id = object;
    PERFORM pg_outdate_large_object(object);
END

pg_give_large_object(object oid, role regrole) void definer
DECLARE
    caller oid := current_setting('large_objects.caller');
BEGIN
    PERFORM pg_check_large_object(object, 'own');
    IF NOT pg_has_role(caller, role::oid, 'MEMBER') THEN
        RAISE 'must be member of role "%"', pg_get_userbyid(role) USING ERRCODE = '42501';
    END IF;
    UPDATE pg_large_objects.objects SET owner = role WHERE id = object;
END

pg_grant_large_object(object oid, role regrole, reads bool, writes bool, grants bool) void definer
BEGIN
    PERFORM pg_check_large_object(object, 'own');
    UPDATE pg_large_objects.objects SET
        readers = CASE WHEN NOT reads THEN readers WHEN grants THEN array_remove(readers, role) || role
            ELSE array_remove(readers, role) END,
        writers = CASE WHEN NOT writes THEN writers WHEN grants THEN array_remove(writers, role) || role
            ELSE array_remove(writers, role) END
    WHERE id = object;
END

pg_list_large_objects(OUT oid oid, OUT lomowner oid, OUT lomacl aclitem[]) table definer stable
BEGIN
    RETURN QUERY
    SELECT id, holder, CASE WHEN coalesce(readers, writers) IS NOT NULL THEN
        acldefault('L', holder) || ARRAY(
            SELECT format('%s=%s/%s', nullif(role, 0)::regrole,
                string_agg(privilege, '' ORDER BY privilege), holder::regrole)::aclitem
            FROM (SELECT unnest(readers::oid[]), 'r' UNION SELECT unnest(writers::oid[]), 'w')
                granted (role, privilege)
            WHERE role <> holder AND (role = 0 OR role IN (SELECT r.oid FROM pg_roles r))
            GROUP BY role ORDER BY role) END
    FROM (SELECT id, readers, writers, coalesce(r.oid, 10::oid) AS holder
        FROM pg_large_objects.objects LEFT JOIN pg_roles r ON r.oid = owner::oid) listed;
END

pg_large_object_version(object oid) int8 definer
BEGIN
    PERFORM pg_check_large_object(object, 'read');
    RETURN (SELECT xmin::text::int8 FROM pg_large_objects.objects WHERE id = object);
END

-- The other functions run with their caller's rights. A descriptor is a local setting with the
-- object, the position, the mode and a version. Each use checks the privileges again.
-- One that only reads must show the object as it was opened, so it fails once that has changed.
-- Its version is -1 if this transaction has changed it, and 0 if no other one's change is visible.

pg_outdate_large_object(object oid) void
DECLARE
    descriptor int4 := 0;
    setting text;
    state int8[];
BEGIN
    LOOP
        setting := pg_catalog.current_setting('large_objects.d' || descriptor, true);
        EXIT WHEN setting IS NULL;
        state := nullif(setting, '');
        IF state[1] = object::int8 AND state[3] & 131072 = 0 THEN
            state[4] := -1;
            PERFORM pg_catalog.set_config('large_objects.d' || descriptor, state::text, true);
        END IF;
        descriptor := descriptor + 1;
    END LOOP;
END

pg_check_large_object_version(state int8[]) void
BEGIN
    IF state[4] < 0 THEN
        RAISE 'large object % has changed since it was opened for reading', state[1]
        USING ERRCODE = '0A000', HINT = 'Open it again, or open it for reading and writing.';
    ELSIF state[4] = 0 THEN
        RETURN;
    ELSIF state[4] IS DISTINCT FROM pg_catalog.pg_large_object_version(state[1]::oid) THEN
        RAISE 'large object % has changed since it was opened for reading', state[1]
        USING ERRCODE = '40001', HINT = 'Retry the transaction, or use REPEATABLE READ.';
    END IF;
END

lo_creat(mode int4) oid
BEGIN
    RETURN pg_catalog.lo_create(0);
END

lo_from_bytea(object oid, bytes bytea) oid
BEGIN
    object := pg_catalog.lo_create(object);
    PERFORM pg_catalog.lo_put(object, 0, bytes);
    RETURN object;
END

lo_get(object oid) bytea
BEGIN
    RETURN pg_catalog.lo_get(object, 0, least(pg_catalog.pg_large_object_size(object, false), 2147483647)::int4);
END

lo_open(object oid, mode int4) int4
DECLARE
    descriptor int4 := 0;
    version int8 := 0;
BEGIN
    IF mode & 393216 = 0 THEN
        RAISE 'invalid flags for opening a large object: %', mode USING ERRCODE = '22023';
    END IF;
    IF mode & 131072 = 0 AND pg_catalog.current_setting('transaction_isolation') LIKE 'read %' THEN
        version := pg_catalog.pg_large_object_version(object);
    ELSE
        PERFORM pg_catalog.pg_large_object_size(object, mode & 131072 <> 0);
    END IF;
    WHILE pg_catalog.current_setting('large_objects.d' || descriptor, true) <> '' LOOP
        descriptor := descriptor + 1;
    END LOOP;
    PERFORM pg_catalog.set_config('large_objects.d' || descriptor, ARRAY[object::int8, 0, mode, version]::text, true);
    RETURN descriptor;
END

pg_large_object_descriptor(descriptor int4, writes bool) int8[]
DECLARE
    state int8[] := nullif(pg_catalog.current_setting('large_objects.d' || descriptor, true), '');
BEGIN
    IF state IS NULL THEN
        RAISE 'invalid large-object descriptor: %', descriptor USING ERRCODE = '42704';
    ELSIF writes AND state[3] & 131072 = 0 THEN
        RAISE 'large object descriptor % was not opened for writing', descriptor USING ERRCODE = '55000';
    END IF;
    RETURN state;
END

lo_close(descriptor int4) int4
BEGIN
    PERFORM pg_catalog.pg_large_object_descriptor(descriptor, false);
    PERFORM pg_catalog.set_config('large_objects.d' || descriptor, '', true);
    RETURN 0;
END

lo_lseek64(descriptor int4, distance int8, whence int4) int8
DECLARE
    state int8[] := pg_catalog.pg_large_object_descriptor(descriptor, false);
BEGIN
    IF whence NOT IN (0, 1, 2) THEN
        RAISE 'invalid whence setting: %', whence USING ERRCODE = '22023';
    ELSIF whence = 2 THEN
        state[2] := pg_catalog.pg_large_object_size(state[1]::oid, state[3] & 131072 <> 0);
        PERFORM pg_catalog.pg_check_large_object_version(state);
    END IF;
    state[2] := distance + CASE whence WHEN 0 THEN 0 ELSE state[2] END;
    IF state[2] NOT BETWEEN 0 AND 4398046509056 THEN
        RAISE 'invalid large object seek target: %', state[2] USING ERRCODE = '22023';
    END IF;
    PERFORM pg_catalog.set_config('large_objects.d' || descriptor, state::text, true);
    RETURN state[2];
END

lo_lseek(descriptor int4, distance int4, whence int4) int4
BEGIN
    RETURN pg_catalog.lo_lseek64(descriptor, distance, whence);
END

lo_tell64(descriptor int4) int8
BEGIN
    RETURN (pg_catalog.pg_large_object_descriptor(descriptor, false))[2];
END

lo_tell(descriptor int4) int4
BEGIN
    RETURN pg_catalog.lo_tell64(descriptor);
END

loread(descriptor int4, length int4) bytea
DECLARE
    state int8[] := pg_catalog.pg_large_object_descriptor(descriptor, false);
    bytes bytea := pg_catalog.lo_get(state[1]::oid, state[2], greatest(length, 0));
BEGIN
    PERFORM pg_catalog.pg_check_large_object_version(state);
    PERFORM pg_catalog.lo_lseek64(descriptor, pg_catalog.length(bytes), 1);
    RETURN bytes;
END

lowrite(descriptor int4, bytes bytea) int4
DECLARE
    state int8[] := pg_catalog.pg_large_object_descriptor(descriptor, true);
BEGIN
    PERFORM pg_catalog.lo_put(state[1]::oid, state[2], bytes);
    PERFORM pg_catalog.lo_lseek64(descriptor, pg_catalog.length(bytes), 1);
    RETURN pg_catalog.length(bytes);
END

lo_truncate64(descriptor int4, length int8) int4
BEGIN
    PERFORM pg_catalog.pg_resize_large_object((pg_catalog.pg_large_object_descriptor(descriptor, true))[1]::oid, length);
    RETURN 0;
END

lo_truncate(descriptor int4, length int4) int4
BEGIN
    RETURN pg_catalog.lo_truncate64(descriptor, length);
END
