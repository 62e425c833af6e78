SELECT subname, subowner::regrole, subenabled, subdisableonerr, subconninfo, subslotname, subpublications FROM pg_subscription ORDER BY 1;
SELECT database, name, state, tables FROM (SHOW SUBSCRIPTIONS) AS s ORDER BY 1;
SELECT name FROM person;
