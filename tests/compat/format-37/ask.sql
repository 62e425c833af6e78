SELECT count(*), max(day) FROM visit WHERE to_timestamp(at, 'YYYY-MM-DD HH:MI') = '2025-03-02 00:30';
SELECT tableoid::regclass, at FROM shift;
