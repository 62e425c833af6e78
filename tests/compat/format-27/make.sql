-- The statements that made data.tar.gz and backup.tar.gz: the types of the catalog in a table, an
-- extension in a schema, and what is only recorded.
CREATE SCHEMA added;
CREATE EXTENSION citext SCHEMA added;
CREATE UNLOGGED TABLE item (id int PRIMARY KEY, at pg_lsn, kind regproc, rights aclitem, txn xid,
    portal refcursor, mail added.citext, code text COLLATE "C") WITH (fillfactor = 70);
INSERT INTO item VALUES (1, '1/A', 'now', '=r/quorate', '7', 'rows', 'A@b', 'x');
CREATE INDEX hashed ON item (hashtext(code));
CREATE SEQUENCE numbers;
COMMENT ON SEQUENCE numbers IS 'counts';
