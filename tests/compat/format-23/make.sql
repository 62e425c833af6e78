-- The statements that made data.tar.gz and backup.tar.gz: a policy, views with options and a
-- trigger, exclusion constraints, collated keys, long numbers and the types of extensions.
CREATE ROLE app;
CREATE COLLATION blind (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE member (name varchar(9) COLLATE blind PRIMARY KEY, town text COLLATE "de-x-icu" UNIQUE, tenant int);
INSERT INTO member VALUES ('Otter', 'Zürich', 1), ('élan', 'Äpfelbach', 1), ('Badger', 'bonn', 2);
ALTER TABLE member ENABLE ROW LEVEL SECURITY;
CREATE POLICY first ON member TO app USING (tenant = 1);
CREATE VIEW second WITH (security_barrier) AS SELECT * FROM member WHERE tenant = 2 WITH CHECK OPTION;
GRANT ALL ON member TO app;
CREATE VIEW doubled AS SELECT 2 AS n;
CREATE FUNCTION twice() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n := NEW.n * 2; RETURN NEW; END';
CREATE TRIGGER twice INSTEAD OF INSERT ON doubled FOR EACH ROW EXECUTE FUNCTION twice();
CREATE TABLE stay (room int, days int4range, EXCLUDE USING gist (days WITH &&, room WITH =));
INSERT INTO stay VALUES (1, '[1,5)'), (1, '[7,9)');
CREATE TABLE thing (id numeric(90,1) PRIMARY KEY, huge numeric UNIQUE, tags hstore, path ltree UNIQUE, place vector(2) UNIQUE);
INSERT INTO thing VALUES (1e80, 1e40000, 'b=>1, a=>NULL', 'top.a', '[3,4]'), (0.25, -1e40000, '', 'top', '[0,1]');
