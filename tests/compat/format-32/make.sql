CREATE TABLE item (id int PRIMARY KEY, tenant int, e vector(3)) WITH (shard_key = tenant, shard_buckets = 2);
INSERT INTO item SELECT g, g % 3, ARRAY[g % 17, g % 19, g % 23] FROM generate_series(1, 4200) g;
CREATE INDEX trained ON item USING ivfflat (e vector_l2_ops) WITH (lists = 8);
CREATE TABLE few (id int PRIMARY KEY, e vector(2));
CREATE INDEX untrained ON few USING hnsw (e vector_cosine_ops);
INSERT INTO few VALUES (1, '[1,0]'), (2, '[1,1]'), (3, '[0,0]'), (4, NULL);
CREATE TABLE halves (id int PRIMARY KEY, e halfvec(2));
CREATE INDEX half ON halves USING hnsw (e halfvec_l2_ops);
INSERT INTO halves VALUES (1, '[0.1,2049]'), (2, '[-1,1]');
