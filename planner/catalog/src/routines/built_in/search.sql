-- Statistics of documents. The caller's rights and search path apply to the query.

ts_stat(query text, OUT word text, OUT ndoc int4, OUT nentry int4) table
BEGIN
    RETURN QUERY SELECT * FROM pg_catalog.ts_stat(query, '');
END

ts_stat(query text, weights text, OUT word text, OUT ndoc int4, OUT nentry int4) table
BEGIN
    RETURN QUERY EXECUTE pg_catalog.format(
        $$SELECT e.lexeme, pg_catalog.count(*)::int4,
            pg_catalog.sum(coalesce(pg_catalog.cardinality(e.positions), 1))::int4
        FROM (%s
        ) q (document), pg_catalog.unnest(
            CASE WHEN $1 = '' THEN q.document
            ELSE pg_catalog.ts_filter(q.document, pg_catalog.string_to_array($1, NULL)::"char"[]) END) e
        GROUP BY 1 ORDER BY 1 DESC$$, pg_catalog.rtrim(query, E'; \n'))
    USING pg_catalog.regexp_replace(weights, '[^a-dA-D]', '', 'g');
END
