SET search_path = own, app;
CREATE FUNCTION helper() RETURNS int RETURN 100;
CREATE TEMP TABLE admins AS SELECT 'reader' AS name;
CREATE TEMP TABLE scratch AS SELECT 1 AS n;
SELECT api(), of_caller(), unresolved(), prosrc FROM pg_proc WHERE proname = 'api';
SELECT defaclobjtype, defaclnamespace = 0, defaclacl FROM pg_default_acl ORDER BY 1, 2;
\c other
CREATE TABLE t (n int);
SELECT has_table_privilege('reader', 't', 'SELECT'), has_table_privilege('reader', 't', 'INSERT');
ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM reader;
SELECT count(*) FROM pg_default_acl;
\c quorate
SELECT count(*) FROM pg_default_acl;
