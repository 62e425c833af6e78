-- Definitions with the syntax that reaches sqlparser in another spelling.
CREATE TYPE pair AS (a int, b text);
CREATE TABLE t (id int PRIMARY KEY, parent int, v text, list int[], p pair, doc jsonb, at date,
    UNIQUE NULLS NOT DISTINCT (v) INCLUDE (at), CHECK (id BETWEEN SYMMETRIC 9 AND 0),
    FOREIGN KEY (parent) REFERENCES t ON DELETE SET NULL (parent));
CREATE VIEW ties AS SELECT id FROM ONLY t ORDER BY v FETCH FIRST 2 ROWS WITH TIES;
CREATE VIEW no_columns AS SELECT count(*) FROM (SELECT FROM t) s;
CREATE VIEW spread AS SELECT concat_ws(',', VARIADIC list) AS joined, @ id AS size, |/ id AS root FROM t;
CREATE VIEW side_by_side AS SELECT * FROM ROWS FROM (generate_series(1, 2), unnest(ARRAY['a'])) WITH ORDINALITY r;
CREATE VIEW nameless AS SELECT a FROM jsonb_to_record('{"a": 1}') AS (a int);
CREATE VIEW joined AS SELECT j.id FROM t a JOIN t b USING (id) AS j;
CREATE VIEW framed AS SELECT sum(id) OVER (ORDER BY id ROWS 1 PRECEDING EXCLUDE CURRENT ROW) FROM t;
CREATE VIEW walked AS WITH RECURSIVE w AS (SELECT id FROM t UNION ALL SELECT t.id FROM t JOIN w ON parent = w.id)
    SEARCH DEPTH FIRST BY id SET place CYCLE id SET looped USING path SELECT id, looped FROM w;
CREATE VIEW sliced AS SELECT list[:2] AS head, list[2:] AS tail, v LIKE ALL (ARRAY['a%']) AS fits FROM t;
CREATE MATERIALIZED VIEW kept AS SELECT id NOT BETWEEN SYMMETRIC 2 AND 1 AS outside, v IS NORMALIZED AS plain FROM t;
CREATE POLICY near ON t USING (id BETWEEN SYMMETRIC parent AND 5);
CREATE FUNCTION changed() RETURNS void LANGUAGE sql BEGIN ATOMIC
    UPDATE t SET list[1] = 2, p.a = 3;
    INSERT INTO t (id, list[1]) OVERRIDING SYSTEM VALUE VALUES (1, 2) ON CONFLICT (id) WHERE id > 0 DO NOTHING;
    MERGE INTO t USING t s ON t.id = s.id WHEN MATCHED THEN DO NOTHING;
END;
CREATE FUNCTION between_them(a int) RETURNS bool RETURN a BETWEEN SYMMETRIC 2 AND 1;
-- PostgreSQL 17
CREATE TABLE j (doc jsonb DEFAULT JSON_OBJECT('a': 1 RETURNING jsonb), raw text CHECK (raw IS JSON OBJECT WITH UNIQUE KEYS),
    n int GENERATED ALWAYS AS (JSON_VALUE(doc, '$.a' RETURNING int DEFAULT -1 ON EMPTY ERROR ON ERROR)) STORED);
CREATE INDEX ON j (JSON_VALUE(doc, '$.b')) WHERE JSON_EXISTS(doc, '$.c' TRUE ON ERROR);
CREATE VIEW asked AS SELECT JSON_QUERY(doc, '$[*] ? (@ > $least)' PASSING n AS least WITH CONDITIONAL WRAPPER EMPTY ARRAY ON EMPTY) AS found,
    JSON_QUERY(raw FORMAT JSON, '$' RETURNING text OMIT QUOTES) AS bare, raw IS NOT JSON AS broken,
    JSON_ARRAY(n, NULL NULL ON NULL RETURNING jsonb) AS list, JSON_OBJECT(raw VALUE n ABSENT ON NULL WITH UNIQUE) AS object,
    JSON_SERIALIZE(doc RETURNING varchar(99)) AS written, JSON_ARRAY(SELECT 1) AS rows FROM j;
CREATE VIEW gathered AS SELECT JSON_ARRAYAGG(n ORDER BY n) FILTER (WHERE n > 0) AS list, JSON_OBJECTAGG(raw: n) AS object FROM j;
CREATE VIEW tabled AS SELECT r.* FROM j, JSON_TABLE(doc, '$[*]' PASSING n AS least COLUMNS (place FOR ORDINALITY, title text,
    tags jsonb, known bool EXISTS PATH '$.by', NESTED '$.by[*]' COLUMNS (name varchar(9) PATH '$'))) r;
CREATE FUNCTION is_json(raw text) RETURNS bool RETURN raw IS JSON AND JSON_VALUE(raw, '$.a' RETURNING bool);
