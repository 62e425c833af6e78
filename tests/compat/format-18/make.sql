-- The statements that made data.tar.gz and backup.tar.gz.
CREATE SCHEMA app;
CREATE TYPE app.mood AS ENUM ('sad', 'fine');
CREATE TABLE item (id int PRIMARY KEY, name text, m app.mood);
CREATE FUNCTION app.label(i item, m app.mood DEFAULT 'sad') RETURNS text STABLE LANGUAGE sql
  SET search_path = app, public AS 'SELECT i.name || m';
CREATE FUNCTION app.label(n int) RETURNS text IMMUTABLE STRICT LANGUAGE sql AS 'SELECT ''#'' || n';
CREATE PROCEDURE cheer(INOUT m app.mood) LANGUAGE plpgsql AS $$ BEGIN m := 'fine'; END $$;
COMMENT ON FUNCTION app.label(int) IS 'of a number';

CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql
  AS $$ BEGIN NEW.name := NEW.name || TG_ARGV[0]; RETURN NEW; END $$;
CREATE TRIGGER mark BEFORE INSERT OR UPDATE OF name ON item FOR EACH ROW WHEN (NEW.id > 0)
  EXECUTE FUNCTION mark('!');
INSERT INTO item VALUES (1, 'one', 'fine');
