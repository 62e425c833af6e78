SELECT * FROM item WHERE mail = 'a@B' AND hashtext(code) = hashtext('x');
SELECT extname, extnamespace::regnamespace FROM pg_extension ORDER BY 1;
SELECT relpersistence, reloptions FROM pg_class WHERE relname = 'item';
SELECT obj_description('numbers'::regclass, 'pg_class');
