-- The statements that made data.tar.gz and backup.tar.gz: a table whose foreign key is switched
-- off, and a trigger that is disabled for one partition.
CREATE TABLE node (id int PRIMARY KEY, up int REFERENCES node);
ALTER TABLE node DISABLE TRIGGER ALL;
CREATE TABLE p (k int, seen bool) PARTITION BY LIST (k);
CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2);
CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.seen := true; RETURN NEW; END';
CREATE TRIGGER mark BEFORE INSERT ON p FOR EACH ROW EXECUTE FUNCTION mark();
ALTER TABLE p1 DISABLE TRIGGER mark;
