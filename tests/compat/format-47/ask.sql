\c english
SELECT count(*) FROM item WHERE unaccent(name) = 'gap';
SELECT count(*) FROM item WHERE to_tsvector('plain', name) @@ 'gap';
SELECT count(*) FROM item WHERE doc > '"a"';
SELECT count(*) FROM item WHERE weights = '{0}';
