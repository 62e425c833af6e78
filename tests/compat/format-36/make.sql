CREATE ROLE keeper CREATEDB;
CREATE DATABASE shop OWNER keeper;
CREATE EXTENSION pgcrypto;
CREATE PUBLICATION everything FOR ALL TABLES;
\connect shop
CREATE FUNCTION noted() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'dropped'; END$$;
CREATE EVENT TRIGGER noted ON sql_drop EXECUTE FUNCTION noted();
SET ROLE keeper;
CREATE SCHEMA words;
CREATE EXTENSION hstore SCHEMA words;
CREATE TEXT SEARCH DICTIONARY words.plain (TEMPLATE = simple);
CREATE TEXT SEARCH CONFIGURATION words.plain (COPY = english);
ALTER TEXT SEARCH CONFIGURATION words.plain ALTER MAPPING FOR asciiword WITH words.plain;
COMMENT ON TEXT SEARCH CONFIGURATION words.plain IS 'no stems';
CREATE TABLE note (id int PRIMARY KEY, body text, dictionary regdictionary);
CREATE INDEX ON note USING gin (to_tsvector('words.plain', body));
INSERT INTO note VALUES (1, 'cats', 'words.plain');
CREATE PUBLICATION notes FOR TABLE note (id, body) WHERE (id > 0);
