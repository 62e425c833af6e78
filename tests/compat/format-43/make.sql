-- The statements that made data.tar.gz and backup.tar.gz.
CREATE EXTENSION earthdistance CASCADE;
CREATE EXTENSION moddatetime;
CREATE TYPE floatrange AS RANGE (SUBTYPE = float8);
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE FUNCTION near(int, int) RETURNS boolean IMMUTABLE RETURN abs($1 - $2) < 2;
CREATE FUNCTION mood_of(int) RETURNS mood IMMUTABLE RETURN CASE WHEN $1 > 0 THEN 'ok'::mood ELSE 'sad' END;
CREATE OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = near);
CREATE CAST (int AS mood) WITH FUNCTION mood_of(int) AS ASSIGNMENT;
CREATE TABLE place (id int PRIMARY KEY, at point, span floatrange UNIQUE, changed timestamptz);
CREATE TABLE town (body xml, shape polygon, site earth, spans floatmultirange) INHERITS (place);
CREATE TRIGGER touched BEFORE UPDATE ON town FOR EACH ROW EXECUTE FUNCTION moddatetime(changed);
CREATE VIEW nearby AS SELECT id, id::mood AS feeling, floatrange(0, id) AS span FROM place WHERE id === 3;
INSERT INTO place VALUES (1, '(1,2)', '[0.5,1.5)');
INSERT INTO town VALUES (2, '(3,4)', '[2,)', NULL, '<a>b</a>', '((0,0),(9,0),(0,9))', ll_to_earth(0, 0), '{[1,2],[4,5]}');
