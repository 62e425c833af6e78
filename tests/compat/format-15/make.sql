-- The statements that made data.tar.gz and backup.tar.gz.
CREATE TABLE d (id int PRIMARY KEY, data jsonb, tags text[], words tsvector, name text);
INSERT INTO d SELECT g, jsonb_build_object('n', g), ARRAY['t' || g], to_tsvector('simple', 'w' || g), 'n' || g FROM generate_series(1, 400) g;
CREATE INDEX ON d USING gin (data);
CREATE INDEX ON d USING gin (tags, words);
CREATE INDEX ON d USING gin (name gin_trgm_ops);
ANALYZE;
