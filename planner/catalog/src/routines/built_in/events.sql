-- What the function of an event trigger learns about the statement.

pg_event_trigger_ddl_commands(OUT classid oid, OUT objid oid, OUT objsubid int4, OUT command_tag text, OUT object_type text, OUT schema_name text, OUT object_identity text, OUT in_extension bool, OUT command text) table stable
DECLARE
    listed jsonb := nullif(pg_catalog.current_setting('event_trigger.commands', true), '');
BEGIN
    IF listed IS NULL THEN
        RAISE 'pg_event_trigger_ddl_commands() can only be called in an event trigger function'
        USING ERRCODE = '39P03';
    END IF;
    RETURN QUERY SELECT (o ->> 'class')::oid, (o ->> 'oid')::oid, (o ->> 'column')::int4, o ->> 'tag',
        o ->> 'kind', o ->> 'schema', o ->> 'identity', false, NULL::text
    FROM pg_catalog.jsonb_array_elements(listed) o;
END

pg_event_trigger_dropped_objects(OUT classid oid, OUT objid oid, OUT objsubid int4, OUT original bool, OUT normal bool, OUT is_temporary bool, OUT object_type text, OUT schema_name text, OUT object_name text, OUT object_identity text, OUT address_names text[], OUT address_args text[]) table stable
DECLARE
    listed jsonb := nullif(pg_catalog.current_setting('event_trigger.dropped', true), '');
BEGIN
    IF listed IS NULL THEN
        RAISE 'pg_event_trigger_dropped_objects() can only be called in a sql_drop event trigger function'
        USING ERRCODE = '39P03';
    END IF;
    RETURN QUERY SELECT (o ->> 'class')::oid, (o ->> 'oid')::oid, (o ->> 'column')::int4,
        (o ->> 'original')::bool, (o ->> 'normal')::bool, o ->> 'schema' IS NOT DISTINCT FROM 'pg_temp',
        o ->> 'kind', o ->> 'schema', o ->> 'name', o ->> 'identity',
        ARRAY(SELECT pg_catalog.jsonb_array_elements_text(o -> 'names')),
        ARRAY(SELECT pg_catalog.jsonb_array_elements_text(o -> 'arguments'))
    FROM pg_catalog.jsonb_array_elements(listed) o;
END
