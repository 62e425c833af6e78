-- Each query gives objects with all that an application can notice of them. It runs on both servers.
-- {RELATIONS} stands for the relations of users, and {RIGHTS(acl, owner)} for an owner and its grants.

SELECT 'RIGHTS ' || n.nspname || '.' || c.relname, {RIGHTS(c.relacl, c.relowner)}
FROM {RELATIONS} WHERE c.relkind IN ('r', 'p', 'v', 'm', 'S');

SELECT 'ROW SECURITY ' || n.nspname || '.' || c.relname,
    concat_ws(' ', CASE WHEN c.relrowsecurity THEN 'enabled' END, CASE WHEN c.relforcerowsecurity THEN 'forced' END)
FROM {RELATIONS} WHERE c.relrowsecurity OR c.relforcerowsecurity;

SELECT 'PARTITIONING ' || n.nspname || '.' || c.relname,
    concat_ws(' ', (SELECT min(inhparent::regclass::text) FROM pg_inherits WHERE inhrelid = c.oid),
        pg_get_expr(c.relpartbound, c.oid), CASE WHEN c.relkind = 'p' THEN pg_get_partkeydef(c.oid) END)
FROM {RELATIONS} WHERE c.relkind = 'p' OR c.relkind = 'r' AND c.relispartition;

SELECT 'PARENTS ' || n.nspname || '.' || c.relname, string_agg(h.inhparent::regclass::text, ', ' ORDER BY h.inhseqno)
FROM {RELATIONS} JOIN pg_inherits AS h ON h.inhrelid = c.oid
WHERE c.relkind = 'r' AND NOT c.relispartition GROUP BY 1;

SELECT CASE WHEN c.relkind = 'v' THEN 'VIEW ' ELSE 'MATERIALIZED VIEW ' END || n.nspname || '.' || c.relname,
    concat_ws(' ', CASE WHEN c.relkind = 'v' THEN c.reloptions::text END, pg_get_viewdef(c.oid))
FROM {RELATIONS} WHERE c.relkind IN ('v', 'm');

SELECT 'COLUMN ' || n.nspname || '.' || c.relname || '.' || a.attname,
    concat_ws(' ', format_type(a.atttypid, a.atttypmod), 'COLLATE ' || nullif(l.collname, 'default'),
        CASE WHEN a.attnotnull THEN 'NOT NULL' END,
        CASE WHEN a.attgenerated <> '' THEN 'GENERATED ' ELSE 'DEFAULT ' END || pg_get_expr(d.adbin, d.adrelid),
        'IDENTITY ' || nullif(a.attidentity::text, ''),
        CASE WHEN cardinality(a.attacl) > 0 THEN {RIGHTS(a.attacl, c.relowner)} END)
FROM {RELATIONS} JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
LEFT JOIN pg_attrdef AS d ON d.adrelid = c.oid AND d.adnum = a.attnum
LEFT JOIN pg_collation AS l ON l.oid = a.attcollation
WHERE c.relkind IN ('r', 'p', 'c');

SELECT 'INDEX ' || n.nspname || '.' || c.relname, pg_get_indexdef(c.oid)
FROM {RELATIONS} JOIN pg_index AS i ON i.indexrelid = c.oid
WHERE i.indisvalid AND c.oid NOT IN (SELECT conindid FROM pg_constraint WHERE contype IN ('p', 'u', 'x'));

SELECT 'CONSTRAINT ' || n.nspname || '.' || c.relname || ' ' || k.conname, pg_get_constraintdef(k.oid)
FROM {RELATIONS} JOIN pg_constraint AS k ON k.conrelid = c.oid
WHERE k.contype IN ('p', 'u', 'x', 'c', 'f') AND k.conparentid = 0;

SELECT 'TRIGGER ' || n.nspname || '.' || c.relname || ' ' || t.tgname,
    pg_get_triggerdef(t.oid) || CASE WHEN t.tgenabled = 'O' THEN '' ELSE ', enabled as ' || t.tgenabled::text END
FROM {RELATIONS} JOIN pg_trigger AS t ON t.tgrelid = c.oid
WHERE NOT t.tgisinternal AND t.tgname <> 'quorate_migrate';

SELECT 'POLICY ' || schemaname || '.' || tablename || ' ' || policyname,
    concat_ws(' ', 'AS ' || permissive, 'FOR ' || cmd, 'TO ' || roles::text, 'USING ' || qual, 'WITH CHECK ' || with_check)
FROM pg_policies;

SELECT 'SEQUENCE ' || n.nspname || '.' || c.relname,
    concat_ws(' ', 'INCREMENT', seqincrement, 'MINVALUE', seqmin, 'MAXVALUE', seqmax, CASE WHEN seqcycle THEN 'CYCLE' END)
FROM {RELATIONS} JOIN pg_sequence AS s ON s.seqrelid = c.oid;

SELECT 'FUNCTION ' || n.nspname || '.' || p.proname || '(' || pg_get_function_identity_arguments(p.oid) || ')',
    concat_ws(' ', CASE WHEN p.prokind IN ('f', 'p') THEN pg_get_functiondef(p.oid) END,
        {RIGHTS(coalesce(p.proacl, acldefault('f', p.proowner)), p.proowner)})
FROM pg_proc AS p JOIN pg_namespace AS n ON n.oid = p.pronamespace
WHERE n.nspname !~ '^pg_' AND n.nspname NOT IN ('information_schema', 'quorate_migrate')
    AND p.oid NOT IN (SELECT objid FROM pg_depend WHERE deptype IN ('e', 'i') AND classid = 'pg_proc'::regclass);

SELECT CASE WHEN t.typtype = 'e' THEN 'TYPE ' ELSE 'DOMAIN ' END || n.nspname || '.' || t.typname,
    CASE WHEN t.typtype = 'e'
    THEN (SELECT string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid)
    ELSE concat_ws(' ', format_type(t.typbasetype, t.typtypmod), CASE WHEN t.typnotnull THEN 'NOT NULL' END, 'DEFAULT ' || t.typdefault,
        (SELECT string_agg(pg_get_constraintdef(k.oid), ' ' ORDER BY k.conname) FROM pg_constraint AS k
         WHERE k.contypid = t.oid AND k.contype = 'c')) END
FROM pg_type AS t JOIN pg_namespace AS n ON n.oid = t.typnamespace
WHERE t.typtype IN ('e', 'd') AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND t.oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'e' AND classid = 'pg_type'::regclass);

SELECT 'TYPE ' || n.nspname || '.' || t.typname, 'RANGE ' || format_type(r.rngsubtype, NULL)
FROM pg_range AS r JOIN pg_type AS t ON t.oid = r.rngtypid JOIN pg_namespace AS n ON n.oid = t.typnamespace
WHERE n.nspname !~ '^pg_';

SELECT 'OPERATOR ' || n.nspname || '.' || o.oprname || ' (' || format_type(o.oprleft, NULL) || ', ' || format_type(o.oprright, NULL) || ')',
    o.oprcode::oid::regprocedure::text
FROM pg_operator AS o JOIN pg_namespace AS n ON n.oid = o.oprnamespace
WHERE n.nspname !~ '^pg_' AND o.oprcode::oid <> 0
    AND o.oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'e' AND classid = 'pg_operator'::regclass);

SELECT 'CAST (' || format_type(castsource, NULL) || ' AS ' || format_type(casttarget, NULL) || ')',
    concat_ws(' ', castcontext, castmethod, castfunc::regprocedure)
FROM pg_cast
WHERE oid >= 16384 AND oid NOT IN (SELECT objid FROM pg_depend WHERE deptype IN ('e', 'i') AND classid = 'pg_cast'::regclass);

SELECT 'SCHEMA ' || n.nspname, {RIGHTS(n.nspacl, n.nspowner)}
FROM pg_namespace AS n WHERE n.nspname !~ '^pg_' AND n.nspname NOT IN ('information_schema', 'quorate_migrate');

SELECT concat_ws(' ', 'DEFAULT ACL', pg_get_userbyid(d.defaclrole), n.nspname, d.defaclobjtype), {RIGHTS(d.defaclacl, d.defaclrole)}
FROM pg_default_acl AS d LEFT JOIN pg_namespace AS n ON n.oid = d.defaclnamespace;

SELECT 'EVENT TRIGGER ' || evtname, concat_ws(' ', evtevent, evttags::text, evtfoid::regproc, evtenabled)
FROM pg_event_trigger;

SELECT 'EXTENSION ' || extname, extnamespace::regnamespace::text FROM pg_extension
