select conname, pg_get_constraintdef(oid) from pg_constraint where contype = 'f' order by 1;
delete from amounts where k in (1, 2.5);
delete from codes where k = 'b';
select * from c order by id;
insert into c values (4, 3, 2, 'a');
