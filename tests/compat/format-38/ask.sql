SELECT id FROM city WHERE lower(name) = 'ırmak 7';
SELECT id FROM city WHERE upper(code) = 'é9';
SELECT attnum, attisdropped FROM pg_attribute WHERE attrelid = 'city'::regclass AND attnum > 0 ORDER BY 1;
SELECT upper((sign).label) FROM post;
SELECT n FROM ports;
