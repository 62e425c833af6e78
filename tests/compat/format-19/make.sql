-- The statements that made data.tar.gz and backup.tar.gz.
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN even AS positive CHECK (VALUE % 2 = 0);
CREATE TABLE shelf (n int PRIMARY KEY) PARTITION BY RANGE (n);
CREATE TABLE shelf_low PARTITION OF shelf FOR VALUES FROM (0) TO (10);
CREATE TABLE place (x int, y int);
CREATE TABLE aisle (n int REFERENCES shelf, sizes even[], at place);
CREATE TABLE total (n bigint);
CREATE FUNCTION half(n bigint) RETURNS bigint LANGUAGE sql AS 'SELECT n / 2';
CREATE AGGREGATE half_sum(bigint) (sfunc = int8pl, stype = bigint, initcond = '0', finalfunc = half);
CREATE FUNCTION add_up() RETURNS trigger LANGUAGE plpgsql
  AS $$ BEGIN INSERT INTO total SELECT half_sum(n) FROM added; RETURN NULL; END $$;
CREATE TRIGGER add_up AFTER INSERT ON shelf REFERENCING NEW TABLE AS added EXECUTE FUNCTION add_up();
INSERT INTO shelf VALUES (1), (3);
INSERT INTO aisle VALUES (1, '{2,4}', (5, 6));
