select relname, reloptions from pg_class where relname in ('invoker', 'definer') order by 1;
select * from invoker;
set role reader;
select * from definer;
select * from invoker;
