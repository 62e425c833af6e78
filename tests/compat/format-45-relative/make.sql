-- The statements that made data.tar.gz with release 0.13.0, which read these literals at each use.
CREATE DOMAIN stamp AS timestamptz DEFAULT 'now' CHECK (VALUE <= 'now');
CREATE TABLE visit (
    id int PRIMARY KEY,
    word text DEFAULT 'now' CHECK (word <> 'today'),
    bare timestamptz DEFAULT 'now' CHECK (bare <= 'now'),
    rounded timestamptz(6) DEFAULT 'now',
    cast_on timestamp DEFAULT 'now'::timestamp,
    typed timestamptz DEFAULT timestamptz 'now' + interval '1 hour',
    day date DEFAULT 'today' CHECK (day IN ('yesterday', 'today')),
    of_domain stamp,
    marked bool DEFAULT false
);
CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.marked := true; RETURN NEW; END';
CREATE TRIGGER mark BEFORE INSERT ON visit FOR EACH ROW WHEN (NEW.bare = 'now') EXECUTE FUNCTION mark();
CREATE TABLE log (id int, at timestamptz CHECK (at <= 'now')) PARTITION BY RANGE (id);
CREATE TABLE log_rest PARTITION OF log DEFAULT;
CREATE FUNCTION is_now(at timestamptz DEFAULT 'now') RETURNS bool RETURN at = 'now';
CREATE PROCEDURE note() BEGIN ATOMIC
    INSERT INTO log VALUES (1, 'now'), (2, timestamptz 'now');
END;
CREATE FUNCTION ages() RETURNS TABLE (age interval, n bigint) BEGIN ATOMIC
    SELECT DISTINCT ON (1) at - 'now', count(*) FROM log GROUP BY 1 ORDER BY 1;
END;
