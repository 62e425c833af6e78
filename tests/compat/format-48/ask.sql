SELECT doctors();
SELECT prosrc FROM pg_proc WHERE proname = 'doctors';
SELECT name FROM Ärzte WHERE gcd(id, 1024) = 2;
SELECT count(*) FROM pg_index WHERE NOT indisvalid;
