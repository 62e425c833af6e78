select * from booking order by id;
select id, (guest).name from booking where during @> date '2026-01-02';
select id from booking where tags = '{"a": 1.0}';
select id from booking where notice = '24 hours';
select jsonb_path_query_first(tags, path) from booking order by id;
update booking set place = 1;
select tableoid::regclass::text, count(*) from dealt group by 1 order by 1;
select n from dealt where n = 7;
show system;
