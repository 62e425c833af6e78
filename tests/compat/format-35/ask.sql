SELECT proacl FROM pg_proc WHERE proname = 'upper' AND proacl IS NOT NULL;
SELECT has_language_privilege('limited', 'plpgsql', 'USAGE');
SET ROLE trusted;
SELECT upper(body) FROM note;
SET ROLE limited;
SELECT upper(body) FROM note;
