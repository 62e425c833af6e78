-- The statements that made data.tar.gz and backup.tar.gz: text search, transaction ids, indexes of
-- other methods, a large object, the default of a view and an event trigger.
CREATE EXTENSION hstore;
CREATE EXTENSION ltree;
CREATE EXTENSION unaccent;
CREATE TEXT SEARCH CONFIGURATION plain_french (COPY = french);
ALTER TEXT SEARCH CONFIGURATION plain_french ALTER MAPPING FOR word WITH unaccent, french_stem;
CREATE TABLE stay (id int PRIMARY KEY, note text, days int4range, tags hstore, path ltree,
    took interval minute to second, txn xid8, seen pg_snapshot, photo oid);
INSERT INTO stay SELECT g, 'hôtel ' || g, int4range(g * 3, g * 3 + 2), hstore('k' || g, 'v'),
    ('top.n' || g)::ltree, '1:02', '7', '5:9:6' FROM generate_series(1, 1000) g;
UPDATE stay SET note = 'Les forêts', photo = lo_from_bytea(4711, 'a photo') WHERE id = 7;
CREATE INDEX ON stay USING gin (to_tsvector('plain_french', note));
CREATE INDEX ON stay USING gist (days);
CREATE INDEX ON stay USING gin (tags);
CREATE INDEX ON stay USING gist (path);
CREATE INDEX ON stay USING brin (photo);
CREATE VIEW notes AS SELECT id, note FROM stay;
ALTER VIEW notes ALTER COLUMN note SET DEFAULT 'none';
CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql
    AS $$ BEGIN RAISE '% is refused', TG_TAG; END $$;
CREATE EVENT TRIGGER guard ON sql_drop WHEN TAG IN ('DROP VIEW') EXECUTE FUNCTION refuse();
ANALYZE stay;
