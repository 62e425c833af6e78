SELECT relname, reloptions FROM pg_class WHERE relname IN ('orders', 'patients') ORDER BY 1;
SELECT * FROM orders ORDER BY 1;
SHOW quorate.leaders;
SHOW max_connections;
SELECT name, keep FROM (SHOW SCHEDULES) AS s;
