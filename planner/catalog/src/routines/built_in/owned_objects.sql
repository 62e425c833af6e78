-- What the statements on a role's objects do to its large objects. The tables exist.

pg_reassign_large_objects(giver regrole, taker regrole) void definer
DECLARE
    caller oid := current_setting('large_objects.caller');
BEGIN
    IF NOT (pg_has_role(caller, giver::oid, 'USAGE') AND pg_has_role(caller, taker::oid, 'USAGE')) THEN
        RAISE 'permission denied to reassign objects' USING ERRCODE = '42501';
    END IF;
    UPDATE pg_large_objects.objects SET owner = taker WHERE owner = giver;
END

pg_drop_large_objects(role regrole) void definer
BEGIN
    IF NOT pg_has_role(current_setting('large_objects.caller')::oid, role::oid, 'USAGE') THEN
        RAISE 'permission denied to drop objects' USING ERRCODE = '42501';
    END IF;
    WITH dropped AS (DELETE FROM pg_large_objects.objects WHERE owner = role RETURNING id)
    DELETE FROM pg_large_objects.pages WHERE id IN (SELECT id FROM dropped);
    UPDATE pg_large_objects.objects
    SET readers = array_remove(readers, role), writers = array_remove(writers, role)
    WHERE role = ANY (readers || writers);
END

pg_refuse_large_objects(role regrole) void definer
DECLARE
    object oid := (SELECT min(id) FROM pg_large_objects.objects WHERE role = ANY (owner || readers || writers));
BEGIN
    IF object IS NOT NULL THEN
        RAISE 'role "%" cannot be dropped because some objects depend on it', pg_get_userbyid(role)
        USING ERRCODE = '2BP01', DETAIL = 'It owns or may use large object ' || object || '.';
    END IF;
END
