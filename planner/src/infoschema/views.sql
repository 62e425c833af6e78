-- The system views that are queries over other system tables. A view names the columns that Quorate
-- can fill; the others of its layout are NULL. Quorate keeps no counters of scans and blocks.

CREATE VIEW pg_sequences (schemaname, sequencename, sequenceowner, data_type, start_value,
  min_value, max_value, increment_by, cycle, cache_size, last_value) AS
SELECT nspname, relname, pg_get_userbyid(relowner), seqtypid::regtype, seqstart, seqmin, seqmax,
  seqincrement, seqcycle, seqcache,
  CASE WHEN NOT has_sequence_privilege(seqrelid, 'SELECT, USAGE') THEN NULL
    WHEN pg_sequence_place(seqrelid, true) = 1 THEN pg_sequence_place(seqrelid, false) END
FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = relnamespace
WHERE NOT pg_is_other_temp_schema(n.oid);

CREATE VIEW pg_group (groname, grosysid, grolist) AS
SELECT rolname, r.oid, ARRAY(SELECT member FROM pg_auth_members WHERE roleid = r.oid)
FROM pg_roles r WHERE NOT rolcanlogin;

CREATE VIEW quorate_available_extensions (name, default_version, comment) AS
SELECT name, default_version, comment FROM pg_available_extensions;

CREATE VIEW pg_available_extension_versions (name, version, installed, superuser, trusted,
  relocatable, comment) AS
SELECT name, default_version, installed_version IS NOT NULL, true, true, name <> 'plpgsql', comment
FROM pg_available_extensions;

-- Quorate has no checkpoints, background writer or archiver, so they have done nothing.
CREATE VIEW pg_stat_bgwriter (*) AS
SELECT 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, pg_postmaster_start_time();

CREATE VIEW pg_stat_archiver (archived_count, failed_count, stats_reset) AS
SELECT 0, 0, pg_postmaster_start_time();

CREATE VIEW pg_stat_wal (stats_reset) AS
SELECT pg_postmaster_start_time();

CREATE VIEW pg_stat_database_conflicts (datid, datname) AS
SELECT oid, datname FROM pg_database;

CREATE VIEW pg_statio_all_indexes (relid, indexrelid, schemaname, relname, indexrelname) AS
SELECT relid, indexrelid, schemaname, relname, indexrelname FROM pg_stat_all_indexes;

CREATE VIEW pg_statio_user_indexes (relid, indexrelid, schemaname, relname, indexrelname) AS
SELECT relid, indexrelid, schemaname, relname, indexrelname FROM pg_stat_all_indexes;

CREATE VIEW pg_statio_all_sequences (relid, schemaname, relname) AS
SELECT c.oid, nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind = 'S';

CREATE VIEW pg_statio_user_sequences (relid, schemaname, relname) AS
SELECT relid, schemaname, relname FROM pg_statio_all_sequences;

CREATE VIEW pg_stat_xact_all_tables (relid, schemaname, relname) AS
SELECT relid, schemaname, relname FROM pg_statio_all_tables;

CREATE VIEW pg_stat_xact_user_tables (relid, schemaname, relname) AS
SELECT relid, schemaname, relname FROM pg_statio_all_tables;

-- The privileges that the current role gave or holds, with the names of the roles.
CREATE VIEW quorate_visible_privileges (object, column_name, grantor, grantee, privilege,
  is_grantable, has_option) AS
SELECT object, column_name, pg_get_userbyid(grantor)::text,
  CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE pg_get_userbyid(grantee)::text END, privilege,
  is_grantable, has_option
FROM pg_catalog.quorate_privileges
WHERE CASE WHEN grantee = 0 THEN true
  ELSE pg_has_role(grantee, 'USAGE') OR pg_has_role(grantor, 'USAGE') END;

CREATE VIEW information_schema.information_schema_catalog_name (catalog_name) AS
SELECT current_database();

CREATE VIEW information_schema.schemata (catalog_name, schema_name, schema_owner) AS
SELECT current_database(), nspname, pg_get_userbyid(nspowner) FROM pg_namespace n
WHERE has_schema_privilege(n.oid, 'CREATE, USAGE') OR pg_has_role(nspowner, 'USAGE');

CREATE VIEW information_schema.character_sets (character_set_name, character_repertoire,
  form_of_use, default_collate_catalog) AS
SELECT 'UTF8', 'UCS', 'UTF8', current_database();

CREATE VIEW information_schema.collations (collation_catalog, collation_schema, collation_name,
  pad_attribute) AS
SELECT current_database(), nspname, collname, 'NO PAD'
FROM pg_collation JOIN pg_namespace n ON n.oid = collnamespace;

CREATE VIEW information_schema.collation_character_set_applicability (collation_catalog,
  collation_schema, collation_name, character_set_name) AS
SELECT current_database(), nspname, collname, 'UTF8'
FROM pg_collation JOIN pg_namespace n ON n.oid = collnamespace;

CREATE VIEW information_schema.enabled_roles (role_name) AS
SELECT rolname FROM pg_roles WHERE pg_has_role(oid, 'USAGE');

CREATE VIEW information_schema.applicable_roles (grantee, role_name, is_grantable) AS
SELECT pg_get_userbyid(member), pg_get_userbyid(roleid),
  CASE WHEN admin_option THEN 'YES' ELSE 'NO' END
FROM (SELECT member, roleid, admin_option FROM pg_auth_members UNION
  SELECT datdba, 6171, false FROM pg_database WHERE datname = current_database()) AS members
WHERE pg_has_role(member, 'USAGE');

CREATE VIEW information_schema.administrable_role_authorizations (grantee, role_name,
  is_grantable) AS
SELECT * FROM information_schema.applicable_roles WHERE is_grantable = 'YES';

CREATE VIEW information_schema.table_privileges (grantor, grantee, table_catalog, table_schema,
  table_name, privilege_type, is_grantable, with_hierarchy) AS
SELECT grantor, grantee, current_database(), nspname, relname, privilege, is_grantable,
  CASE WHEN privilege = 'SELECT' THEN 'YES' ELSE 'NO' END
FROM pg_catalog.quorate_visible_privileges JOIN pg_class c ON c.oid = object
JOIN pg_namespace n ON n.oid = relnamespace
WHERE column_name IS NULL AND relkind IN ('r', 'p', 'v');

CREATE VIEW information_schema.column_privileges (grantor, grantee, table_catalog, table_schema,
  table_name, column_name, privilege_type, is_grantable) AS
SELECT grantor, grantee, current_database(), nspname, relname, attname, privilege, is_grantable
FROM pg_catalog.quorate_visible_privileges JOIN pg_class c ON c.oid = object
JOIN pg_namespace n ON n.oid = relnamespace
JOIN pg_attribute ON attrelid = object AND attnum > 0
  AND (column_name IS NULL OR column_name = attname)
WHERE privilege IN ('INSERT', 'SELECT', 'UPDATE', 'REFERENCES') AND relkind IN ('r', 'p', 'v')
GROUP BY grantor, grantee, nspname, relname, attname, privilege, is_grantable, has_option;

CREATE VIEW information_schema.routine_privileges (grantor, grantee, specific_catalog,
  specific_schema, specific_name, routine_catalog, routine_schema, routine_name, privilege_type,
  is_grantable) AS
SELECT grantor, grantee, current_database(), nspname, proname || '_' || p.oid::text,
  current_database(), nspname, proname, privilege, is_grantable
FROM pg_catalog.quorate_visible_privileges JOIN pg_proc p ON p.oid = object
JOIN pg_namespace n ON n.oid = pronamespace;

CREATE VIEW information_schema.usage_privileges (grantor, grantee, object_catalog, object_schema,
  object_name, object_type, privilege_type, is_grantable) AS
SELECT grantor, grantee, current_database(), nspname, name, kind, privilege, is_grantable
FROM pg_catalog.quorate_visible_privileges
JOIN (SELECT oid, relname, relnamespace, 'SEQUENCE' FROM pg_class
  WHERE relkind = 'S' AND relacl IS NOT NULL
  UNION ALL SELECT oid, typname, typnamespace, 'DOMAIN' FROM pg_type WHERE typtype = 'd'
) AS o (id, name, namespace, kind) ON id = object
JOIN pg_namespace n ON n.oid = namespace
WHERE privilege = 'USAGE'
UNION ALL
SELECT pg_get_userbyid(collowner), 'PUBLIC', current_database(), nspname, collname, 'COLLATION',
  'USAGE', 'NO'
FROM pg_collation JOIN pg_namespace n ON n.oid = collnamespace;

CREATE VIEW information_schema.udt_privileges (grantor, grantee, udt_catalog, udt_schema, udt_name,
  privilege_type, is_grantable) AS
SELECT grantor, grantee, current_database(), nspname, typname, 'TYPE USAGE', is_grantable
FROM pg_catalog.quorate_visible_privileges JOIN pg_type t ON t.oid = object
JOIN pg_namespace n ON n.oid = typnamespace JOIN pg_class c ON c.oid = typrelid
WHERE relkind = 'c'
UNION ALL
SELECT pg_get_userbyid(relowner), grantee, current_database(), nspname, relname, 'TYPE USAGE',
  CASE WHEN grantee = 'PUBLIC' THEN 'NO' ELSE 'YES' END
FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace,
  unnest(ARRAY['PUBLIC', pg_get_userbyid(relowner)::text]) AS grantee
WHERE relkind IN ('r', 'p', 'v', 'm') AND (grantee = 'PUBLIC' OR pg_has_role(relowner, 'USAGE'));

CREATE VIEW information_schema.role_table_grants (*) AS
SELECT * FROM information_schema.table_privileges
WHERE grantee <> 'PUBLIC' OR pg_has_role(grantor::name, 'USAGE');

CREATE VIEW information_schema.role_column_grants (*) AS
SELECT * FROM information_schema.column_privileges
WHERE grantee <> 'PUBLIC' OR pg_has_role(grantor::name, 'USAGE');

CREATE VIEW information_schema.role_routine_grants (*) AS
SELECT * FROM information_schema.routine_privileges
WHERE grantee <> 'PUBLIC' OR pg_has_role(grantor::name, 'USAGE');

CREATE VIEW information_schema.role_usage_grants (*) AS
SELECT * FROM information_schema.usage_privileges
WHERE grantee <> 'PUBLIC' OR pg_has_role(grantor::name, 'USAGE');

CREATE VIEW information_schema.role_udt_grants (*) AS
SELECT * FROM information_schema.udt_privileges
WHERE grantee <> 'PUBLIC' OR pg_has_role(grantor::name, 'USAGE');

CREATE VIEW information_schema.user_defined_types (user_defined_type_catalog,
  user_defined_type_schema, user_defined_type_name, user_defined_type_category, is_instantiable) AS
SELECT current_database(), nspname, relname, 'STRUCTURED', 'YES'
FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'c';

CREATE VIEW information_schema.domain_constraints (constraint_catalog, constraint_schema,
  constraint_name, domain_catalog, domain_schema, domain_name, is_deferrable, initially_deferred) AS
SELECT current_database(), nspname, conname, current_database(), nspname, typname, 'NO', 'NO'
FROM pg_constraint JOIN pg_type t ON t.oid = contypid JOIN pg_namespace n ON n.oid = typnamespace;

CREATE VIEW information_schema.domain_udt_usage (*) AS
SELECT udt_catalog, udt_schema, udt_name, domain_catalog, domain_schema, domain_name
FROM information_schema.domains;

CREATE VIEW information_schema.column_domain_usage (*) AS
SELECT domain_catalog, domain_schema, domain_name, table_catalog, table_schema, table_name,
  column_name
FROM information_schema.columns WHERE domain_name IS NOT NULL;

CREATE VIEW information_schema.column_udt_usage (*) AS
SELECT udt_catalog, udt_schema, udt_name, table_catalog, table_schema, table_name, column_name
FROM information_schema.columns;

CREATE VIEW information_schema.constraint_table_usage (*) AS
SELECT current_database(), tn.nspname, relname, current_database(), cn.nspname, conname
FROM pg_constraint
JOIN pg_class t ON t.oid = CASE contype WHEN 'f' THEN confrelid ELSE conrelid END
JOIN pg_namespace tn ON tn.oid = relnamespace JOIN pg_namespace cn ON cn.oid = connamespace
WHERE contype IN ('p', 'u', 'f') AND pg_has_role(relowner, 'USAGE');

CREATE VIEW information_schema.triggered_update_columns (*) AS
SELECT current_database(), nspname, tgname, current_database(), nspname, relname, attname
FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid JOIN pg_namespace n ON n.oid = relnamespace
JOIN pg_attribute ON attrelid = tgrelid AND attnum = ANY (tgattr)
WHERE has_table_privilege(tgrelid, 'INSERT, UPDATE, REFERENCES');

-- What each view depends on.
CREATE VIEW quorate_view_dependencies (view_schema, view_name, class, object, number) AS
SELECT nspname, relname, refclassid, refobjid, refobjsubid
FROM pg_rewrite r JOIN pg_class v ON v.oid = ev_class JOIN pg_namespace n ON n.oid = relnamespace
JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
WHERE relkind = 'v' AND deptype = 'n' AND refobjid <> v.oid;

CREATE VIEW information_schema.view_table_usage (*) AS
SELECT DISTINCT current_database(), view_schema, view_name, current_database(), nspname, relname
FROM pg_catalog.quorate_view_dependencies
JOIN pg_class t ON t.oid = object AND class = 'pg_class'::regclass
JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind IN ('r', 'p', 'v') AND pg_has_role(relowner, 'USAGE');

CREATE VIEW information_schema.view_column_usage (*) AS
SELECT DISTINCT current_database(), view_schema, view_name, current_database(), nspname, relname,
  attname
FROM pg_catalog.quorate_view_dependencies
JOIN pg_class t ON t.oid = object AND class = 'pg_class'::regclass
JOIN pg_namespace n ON n.oid = relnamespace
JOIN pg_attribute ON attrelid = object AND attnum = number
WHERE relkind IN ('r', 'p', 'v') AND pg_has_role(relowner, 'USAGE');

CREATE VIEW information_schema.view_routine_usage (*) AS
SELECT DISTINCT current_database(), view_schema, view_name, current_database(), nspname,
  proname || '_' || p.oid::text
FROM pg_catalog.quorate_view_dependencies
JOIN pg_proc p ON p.oid = object AND class = 'pg_proc'::regclass
JOIN pg_namespace n ON n.oid = pronamespace
WHERE pg_has_role(proowner, 'USAGE');

CREATE VIEW information_schema.column_column_usage (*) AS
SELECT DISTINCT current_database(), nspname, relname, used.attname, made.attname
FROM pg_attrdef d JOIN pg_attribute made ON made.attrelid = adrelid AND made.attnum = adnum
JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid AND deptype = 'n'
JOIN pg_attribute used ON used.attrelid = adrelid AND used.attnum = refobjsubid
JOIN pg_class c ON c.oid = adrelid JOIN pg_namespace n ON n.oid = relnamespace
WHERE refobjid = adrelid AND made.attgenerated <> '' AND pg_has_role(relowner, 'USAGE');

CREATE VIEW information_schema.check_constraint_routine_usage (*) AS
SELECT DISTINCT current_database(), cn.nspname, conname, current_database(), pn.nspname,
  proname || '_' || p.oid::text
FROM pg_constraint c JOIN pg_depend ON classid = 'pg_constraint'::regclass AND objid = c.oid
JOIN pg_proc p ON refclassid = 'pg_proc'::regclass AND p.oid = refobjid
JOIN pg_namespace cn ON cn.oid = connamespace JOIN pg_namespace pn ON pn.oid = pronamespace
WHERE pg_has_role(proowner, 'USAGE');

-- What each routine depends on.
CREATE VIEW quorate_routine_dependencies (schema, name, specific, class, object) AS
SELECT nspname, proname, proname || '_' || p.oid::text, refclassid, refobjid
FROM pg_depend JOIN pg_proc p ON classid = 'pg_proc'::regclass AND p.oid = objid
JOIN pg_namespace n ON n.oid = pronamespace
WHERE prokind IN ('f', 'p');

CREATE VIEW information_schema.routine_routine_usage (*) AS
SELECT DISTINCT current_database(), schema, specific, current_database(), nspname,
  proname || '_' || p.oid::text
FROM pg_catalog.quorate_routine_dependencies
JOIN pg_proc p ON p.oid = object AND class = 'pg_proc'::regclass
JOIN pg_namespace n ON n.oid = pronamespace
WHERE pg_has_role(proowner, 'USAGE');

CREATE VIEW information_schema.routine_table_usage (*) AS
SELECT DISTINCT current_database(), schema, specific, current_database(), schema, name,
  current_database(), nspname, relname
FROM pg_catalog.quorate_routine_dependencies
JOIN pg_class t ON t.oid = object AND class = 'pg_class'::regclass
JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind IN ('r', 'p', 'v') AND pg_has_role(relowner, 'USAGE');

CREATE VIEW information_schema.routine_sequence_usage (*) AS
SELECT DISTINCT current_database(), schema, specific, current_database(), schema, name,
  current_database(), nspname, relname
FROM pg_catalog.quorate_routine_dependencies
JOIN pg_class t ON t.oid = object AND class = 'pg_class'::regclass
JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind = 'S' AND pg_has_role(relowner, 'USAGE');

-- Everything that has a type, with the type's name.
CREATE VIEW quorate_typed (schema, name, kind, identifier, type_schema, type_name, collation_schema,
  collation_name) AS
SELECT table_schema, table_name, 'TABLE', dtd_identifier, coalesce(domain_schema, udt_schema),
  coalesce(domain_name, udt_name), collation_schema, collation_name
FROM information_schema.columns
UNION ALL
SELECT udt_schema, udt_name, 'USER-DEFINED TYPE', dtd_identifier, attribute_udt_schema,
  attribute_udt_name, collation_schema, collation_name
FROM information_schema.attributes
UNION ALL
SELECT domain_schema, domain_name, 'DOMAIN', dtd_identifier, udt_schema, udt_name, collation_schema,
  collation_name
FROM information_schema.domains
UNION ALL
SELECT specific_schema, specific_name, 'ROUTINE', dtd_identifier, udt_schema, udt_name, NULL, NULL
FROM information_schema.parameters
UNION ALL
SELECT specific_schema, specific_name, 'ROUTINE', dtd_identifier, type_udt_schema, type_udt_name,
  NULL, NULL
FROM information_schema.routines;

CREATE VIEW information_schema.data_type_privileges (*) AS
SELECT current_database(), schema, name, kind, identifier FROM pg_catalog.quorate_typed;

CREATE VIEW information_schema.element_types (object_catalog, object_schema, object_name,
  object_type, collection_type_identifier, data_type, collation_catalog, collation_schema,
  collation_name, udt_catalog, udt_schema, udt_name, dtd_identifier) AS
SELECT current_database(), schema, name, kind, identifier,
  CASE WHEN en.nspname = 'pg_catalog' THEN format_type(e.oid, NULL) ELSE 'USER-DEFINED' END,
  CASE WHEN collation_name IS NOT NULL THEN current_database() END, collation_schema,
  collation_name, current_database(), en.nspname, e.typname, 'a' || identifier
FROM pg_catalog.quorate_typed JOIN pg_namespace n ON n.nspname = type_schema
JOIN pg_type a ON a.typnamespace = n.oid AND a.typname = type_name AND a.typlen = -1
JOIN pg_type e ON e.oid = a.typelem JOIN pg_namespace en ON en.oid = e.typnamespace;
