CREATE TABLE orders (tenant int, id int, PRIMARY KEY (tenant, id)) WITH (shard_key = 'tenant',
    leaders = 'region=eu', "leaders.42" = 'region=us', "constraints.42" = 'region=us');
INSERT INTO orders VALUES (42, 1), (7, 2);
CREATE TABLE patients (id int PRIMARY KEY) WITH (constraints = 'country=ch', binding_constraints = true);
ALTER DATABASE quorate SET quorate.leaders = 'region=eu';
ALTER SYSTEM SET max_connections = 500;
CREATE SCHEDULE yearly FOR BACKUP INTO 'file:///nowhere' RECURRING '@yearly' KEEP LAST 3 FOR '30 days';
PAUSE SCHEDULE yearly;
