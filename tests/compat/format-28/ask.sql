SELECT id FROM stay WHERE to_tsvector('plain_french', note) @@ to_tsquery('plain_french', 'foret');
SELECT id, took, txn, seen FROM stay WHERE days @> 22;
SELECT id FROM stay WHERE tags ? 'k8';
SELECT id FROM stay WHERE path <@ 'top.n9';
SELECT convert_from(lo_get(photo), 'UTF8') FROM stay WHERE photo = 4711;
SELECT column_default FROM information_schema.columns WHERE table_name = 'notes' AND column_name = 'note';
SELECT evtname, evtevent, evttags, evtfoid::regproc FROM pg_event_trigger;
