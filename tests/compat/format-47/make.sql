-- The statements that made data.tar.gz and backup.tar.gz.
CREATE DATABASE english LOCALE 'en_US.UTF-8';
\c english
CREATE EXTENSION unaccent;
CREATE TEXT SEARCH CONFIGURATION plain (COPY = simple);
ALTER TEXT SEARCH CONFIGURATION plain ALTER MAPPING FOR word WITH unaccent, simple;
CREATE TABLE item (id int PRIMARY KEY, name text, doc jsonb, weights float8[]);
CREATE INDEX by_plain_name ON item (unaccent(name));
CREATE INDEX by_words ON item USING gin (to_tsvector('plain', name));
CREATE INDEX by_late_doc ON item (id) WHERE doc > '"a"';
CREATE INDEX by_no_weight ON item (id) WHERE weights = '{0}';
CREATE INDEX by_weights ON item (weights);
CREATE INDEX by_small_name ON item (lower(name));
INSERT INTO item VALUES (1, 'ǥap', '"B"', '{-0}'), (2, 'gap', '"A"', '{0}');
