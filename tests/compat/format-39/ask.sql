SELECT id, price, notes FROM seat WHERE code = 'moved';
SELECT count(*), sum(price) FROM seat;
SELECT tablename FROM pg_publication_tables;
SELECT rolconfig FROM pg_roles WHERE rolname = 'follower';
