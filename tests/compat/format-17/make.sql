-- The statements that made data.tar.gz and backup.tar.gz.
CREATE SCHEMA app;
SET search_path = app;
SET TimeZone = 'Asia/Tokyo';
SET DateStyle = 'SQL, DMY';
CREATE TYPE mood AS ENUM ('sad', 'fine');
CREATE DOMAIN recent AS timestamptz CHECK (VALUE >= '01/02/2025');
CREATE TABLE event (id serial PRIMARY KEY, at recent DEFAULT '03/02/2025 08:00', m mood DEFAULT 'sad',
  price numeric(6,2), day date GENERATED ALWAYS AS (at::date) STORED, CHECK (m = 'sad' OR price IS NOT NULL));
CREATE UNIQUE INDEX one_a_day ON event ((at::date)) WHERE m = 'sad';
CREATE TABLE log (at timestamptz) PARTITION BY LIST ((at::date));
CREATE TABLE log_third PARTITION OF log FOR VALUES IN ('03/02/2025');
CREATE VIEW sad AS SELECT * FROM event WHERE m = 'sad' AND at < '04/02/2025';
CREATE VIEW counted AS SELECT m, count(*) FROM sad NATURAL JOIN event GROUP BY m;
INSERT INTO event (price) VALUES ('NaN');
INSERT INTO event (at, m, price) VALUES ('04/02/2025 01:00', 'fine', 1.5);
ALTER TABLE event RENAME COLUMN m TO feeling;
ALTER TYPE mood RENAME VALUE 'sad' TO 'low';
ALTER TABLE event ADD COLUMN later int;
