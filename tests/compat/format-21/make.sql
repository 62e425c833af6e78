-- The statements that made data.tar.gz and backup.tar.gz. The tables have short keys, and the old
-- versions of the accounts are stored as differences.
CREATE TABLE account (id int PRIMARY KEY, balance int, note text);
CREATE INDEX account_balance ON account (balance);
INSERT INTO account SELECT g, 0, repeat(md5(g::text), 4) FROM generate_series(1, 20) g;
UPDATE account SET balance = balance + id;
UPDATE account SET balance = balance * 1000;
UPDATE account SET balance = balance + 1 WHERE id > 10;
