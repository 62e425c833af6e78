CHECK TABLE twice;
CHECK TABLE checked;
\c shop
SELECT count(*), sum(v) FROM t;
\c copy
CHECK TABLE t;
DROP TABLE t;
