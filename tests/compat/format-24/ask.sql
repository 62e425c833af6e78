SELECT count(*), max(id), max(what) FROM event;
SELECT nextval('event_id_seq') > 12, nextval('cached');
TRUNCATE event RESTART IDENTITY;
INSERT INTO event DEFAULT VALUES RETURNING id;
