SELECT pg_get_functiondef(oid), obj_description(oid) FROM pg_proc WHERE proname IN ('label', 'cheer') ORDER BY 1;
DROP TYPE app.mood;

SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgname = 'mark';
INSERT INTO item VALUES (2, 'two', 'sad');
SELECT app.label(item), app.label(id) FROM item ORDER BY id;
