-- Made by release 0.1.0. For format-32-meanings, release 0.3.0 then ran the make.sql there.
CREATE TABLE visit (id int PRIMARY KEY, at text);
INSERT INTO visit SELECT g, '2025-03-02 ' || (1 + g % 12) || ':30' FROM generate_series(1, 120) g;
CREATE FUNCTION parsed(t text) RETURNS timestamptz LANGUAGE plpgsql IMMUTABLE
    AS $$BEGIN RETURN to_timestamp(t, 'YYYY-MM-DD HH:MI'); END$$;
CREATE FUNCTION moment(t text) RETURNS timestamptz LANGUAGE plpgsql IMMUTABLE AS $$BEGIN RETURN public.parsed(t); END$$;
CREATE INDEX by_moment ON visit (to_timestamp(at, 'YYYY-MM-DD HH:MI'));
CREATE INDEX by_wrapper ON visit (moment(at));
CREATE INDEX by_lower ON visit (lower(at));
CREATE TABLE stamped (at text, seen timestamptz GENERATED ALWAYS AS (moment(at)) STORED);
INSERT INTO stamped VALUES ('2025-03-02 11:30');
CREATE TABLE shift (at text) PARTITION BY RANGE (to_timestamp(at, 'YYYY-MM-DD HH:MI'));
CREATE TABLE early PARTITION OF shift FOR VALUES FROM (MINVALUE) TO ('2025-03-02 06:00');
CREATE TABLE late PARTITION OF shift FOR VALUES FROM ('2025-03-02 06:00') TO (MAXVALUE);
INSERT INTO shift VALUES ('2025-03-02 05:30'), ('2025-03-02 11:30');

CREATE FUNCTION hashtext(t text) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT substr(t, 4)::int';
CREATE FUNCTION digest_of(t text) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$BEGIN RETURN hashtext(t); END$$;
CREATE TABLE page (id int PRIMARY KEY, url text);
INSERT INTO page SELECT g, 'url' || g FROM generate_series(1, 200) g;
CREATE UNIQUE INDEX by_digest ON page (digest_of(url));
CREATE FUNCTION executed(t text) RETURNS int LANGUAGE plpgsql IMMUTABLE
    AS $$DECLARE n int; BEGIN EXECUTE 'SELECT hashtext($1)' INTO n USING t; RETURN n; END$$;
CREATE INDEX by_text ON page (executed(url));
CREATE FUNCTION json_value(j jsonb, k text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT j ->> k';
CREATE TABLE doc (id int PRIMARY KEY, body jsonb);
CREATE INDEX by_name ON doc (json_value(body, 'name'));

CREATE ROLE guest;
CREATE SCHEMA guest AUTHORIZATION guest;
CREATE FUNCTION guest.hashint4(n int) RETURNS int LANGUAGE sql AS 'SELECT 0';
ALTER FUNCTION guest.hashint4 OWNER TO guest;
CREATE FUNCTION guarded() RETURNS int LANGUAGE plpgsql SECURITY DEFINER SET search_path = public
    AS $$BEGIN RETURN hashint4(1); END$$;

CREATE SCHEMA tenant;
CREATE TABLE invoice (id int);
CREATE TABLE tenant.invoice (id int);
CREATE FUNCTION add_invoice(n int) RETURNS int LANGUAGE sql SECURITY DEFINER AS 'INSERT INTO invoice VALUES (n) RETURNING id';

CREATE EXTENSION vector;
CREATE COLLATION thai (provider = icu, locale = 'th-u-ka-noignore');
CREATE TYPE halfvec AS (n int);
CREATE FUNCTION subvector(v vector, a int, b int) RETURNS text LANGUAGE sql IMMUTABLE AS $$SELECT 'mine'$$;
CREATE TABLE kept (word text COLLATE thai, v vector(2), mine text GENERATED ALWAYS AS (subvector(v, 1, 1)) STORED);
INSERT INTO kept VALUES ('a-b', '[1,2]');
CREATE FUNCTION nulls() RETURNS int LANGUAGE sql SET array_nulls = off AS 'SELECT 1';
CREATE FUNCTION picky() RETURNS int LANGUAGE plpgsql SET plpgsql.extra_errors = 'all' AS $$BEGIN RETURN 1; END$$;
ANALYZE;
