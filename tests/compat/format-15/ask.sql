select attname, n_distinct from pg_stats where tablename = 'd' and attname in ('id', 'name') order by 1;
select indexdef from pg_indexes where tablename = 'd' order by 1;
delete from d where id = 8;
select id from d where data @> '{"n": 7}' or data @> '{"n": 8}';
select id from d where tags @> '{t17}';
select id from d where words @@ 'w27';
select id from d where name like '%n377%';
