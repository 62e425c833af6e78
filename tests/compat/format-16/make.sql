-- The statements that made data.tar.gz and backup.tar.gz.
CREATE TABLE amounts (k numeric(9,2) PRIMARY KEY);
CREATE TABLE codes (k char(3) PRIMARY KEY);
CREATE TABLE c (id int PRIMARY KEY, amount int, other int, code text REFERENCES codes ON DELETE CASCADE);
ALTER TABLE c ADD CONSTRAINT z FOREIGN KEY (amount) REFERENCES amounts ON DELETE CASCADE;
ALTER TABLE c ADD CONSTRAINT y FOREIGN KEY (other) REFERENCES amounts;
INSERT INTO amounts VALUES (1), (2), (2.5);
INSERT INTO codes VALUES ('a'), ('b');
INSERT INTO c VALUES (1, 1, 1, 'a'), (2, 2, 2, 'b '), (3, 2, 2, 'a');
