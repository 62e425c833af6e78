BEGIN;
INSERT INTO visit (id) VALUES (1) RETURNING word, bare = now(), rounded = now(), cast_on = localtimestamp,
    typed = now() + interval '1 hour', day = current_date, of_domain = now(), marked;
CALL note();
SELECT id, at = now() FROM log ORDER BY id;
SELECT * FROM ages();
SELECT is_now(), is_now(now());
ROLLBACK;
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'visit'::regclass ORDER BY adnum;
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname LIKE '%check' ORDER BY conname;
SELECT domain_default FROM information_schema.domains WHERE domain_name = 'stamp';
SELECT pg_get_function_arguments('is_now'::regproc), pg_get_function_sqlbody('is_now'::regproc);
