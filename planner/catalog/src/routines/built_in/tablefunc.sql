-- The extension tablefunc. The binder converts the cells of each row to the columns that the caller
-- has listed. The caller's rights and search path apply to the queries.

normal_rand(count int4, mean float8, deviation float8) float8 set
BEGIN
    IF count < 0 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'number of rows cannot be negative';
    END IF;
    RETURN QUERY SELECT mean + deviation * pg_catalog.sqrt(-2 * pg_catalog.ln(1 - pg_catalog.random()))
        * pg_catalog.cos(2 * pg_catalog.pi() * pg_catalog.random())
    FROM pg_catalog.generate_series(1, count);
END

pg_crosstab(width int4, source text, OUT cells text[]) table stable
DECLARE
    r record;
    fields text[];
BEGIN
    FOR r IN EXECUTE source LOOP
        fields := pg_catalog.pg_field_texts(r);
        IF pg_catalog.cardinality(fields) <> 3 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'invalid source data SQL statement',
                DETAIL = 'The provided SQL must return 3 columns: rowid, category, and values.';
        END IF;
        IF cells IS NOT NULL AND cells[1] IS DISTINCT FROM fields[1] THEN
            RETURN NEXT;
            cells := NULL;
        END IF;
        cells := pg_catalog.array_append(coalesce(cells, fields[1:1]), fields[3]);
        IF pg_catalog.cardinality(cells) > width THEN
            cells := cells[1:width];
        END IF;
    END LOOP;
    IF cells IS NOT NULL THEN
        RETURN NEXT;
    END IF;
END

pg_crosstab(width int4, source text, listing text, OUT cells text[]) table stable
DECLARE
    r record;
    fields text[];
    categories text[] := '{}';
    leading_count int4;
    place int4;
BEGIN
    FOR r IN EXECUTE listing LOOP
        fields := pg_catalog.pg_field_texts(r);
        IF pg_catalog.cardinality(fields) <> 1 THEN
            RAISE syntax_error USING MESSAGE = 'provided "categories" SQL must return 1 column of at least one row';
        ELSIF fields[1] IS NULL THEN
            RAISE syntax_error USING MESSAGE = 'provided "categories" SQL must not return NULL values';
        ELSIF fields[1] = ANY (categories) THEN
            RAISE duplicate_object USING MESSAGE = 'duplicate category name';
        END IF;
        categories := pg_catalog.array_append(categories, fields[1]);
    END LOOP;
    FOR r IN EXECUTE source LOOP
        fields := pg_catalog.pg_field_texts(r);
        leading_count := pg_catalog.cardinality(fields) - 2;
        IF leading_count < 1 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'invalid source data SQL statement',
                DETAIL = 'The provided SQL must return 3 columns: rowid, category, and values.';
        ELSIF categories = '{}' THEN
            RAISE syntax_error USING MESSAGE = 'provided "categories" SQL must return 1 column of at least one row';
        ELSIF leading_count + pg_catalog.cardinality(categories) <> width THEN
            RAISE syntax_error USING MESSAGE = 'invalid return type', DETAIL = pg_catalog.format(
                'Query-specified return tuple has %s columns but crosstab returns %s.',
                width, leading_count + pg_catalog.cardinality(categories));
        END IF;
        IF cells IS NOT NULL AND cells[1] IS DISTINCT FROM fields[1] THEN
            RETURN NEXT;
            cells := NULL;
        END IF;
        cells := coalesce(cells, fields[1:leading_count]);
        place := pg_catalog.array_position(categories, fields[leading_count + 1]);
        IF place IS NOT NULL THEN
            cells[leading_count + place] := fields[leading_count + 2];
        END IF;
    END LOOP;
    IF cells IS NOT NULL THEN
        RETURN NEXT;
    END IF;
END

pg_connectby(relation text, key_column text, parent_column text, order_column text, root text, depth_max int4, delimiter text, has_branch bool, OUT cells text[]) table stable
DECLARE
    -- The nodes that are left to visit, the next one last. Each is the text of the array of its path.
    pending text[] := ARRAY[ARRAY[root]::text];
    ancestry text[];
    children text[];
    depth int4;
    visited int4 := 0;
    r record;
BEGIN
    WHILE pending <> '{}' LOOP
        ancestry := pending[pg_catalog.cardinality(pending)]::text[];
        pending := pg_catalog.trim_array(pending, 1);
        depth := pg_catalog.cardinality(ancestry);
        visited := visited + 1;
        IF ancestry[depth] = ANY (pg_catalog.trim_array(ancestry, 1)) THEN
            RAISE invalid_recursion USING MESSAGE = 'infinite recursion detected';
        END IF;
        cells := ARRAY[ancestry[depth], ancestry[depth - 1], (depth - 1)::text];
        IF has_branch THEN
            cells := pg_catalog.array_append(cells, pg_catalog.array_to_string(ancestry, delimiter));
        END IF;
        cells := pg_catalog.array_append(cells, visited::text);
        RETURN NEXT;
        CONTINUE WHEN depth_max > 0 AND depth > depth_max;
        children := '{}';
        FOR r IN EXECUTE pg_catalog.format('SELECT %2$s FROM %1$s WHERE %3$s = %4$L AND %2$s <> %3$s %5$s',
            relation, key_column, parent_column, ancestry[depth], 'ORDER BY ' || nullif(order_column, ''))
        LOOP
            children := pg_catalog.array_prepend(pg_catalog.array_cat(ancestry, pg_catalog.pg_field_texts(r))::text, children);
        END LOOP;
        pending := pg_catalog.array_cat(pending, children);
    END LOOP;
END
