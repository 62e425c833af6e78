SELECT pg_get_functiondef(oid), obj_description(oid) FROM pg_proc WHERE proname IN ('label', 'cheer') ORDER BY 1;
DROP TYPE app.mood;
