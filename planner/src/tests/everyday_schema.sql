CREATE TABLE customer (id bigint PRIMARY KEY, tenant int NOT NULL, email text NOT NULL, name text NOT NULL, country text NOT NULL, deleted_at timestamptz)
CREATE TABLE product (id int PRIMARY KEY, parent int, name text NOT NULL, price numeric(10,2) NOT NULL)
CREATE TABLE orders (id bigint PRIMARY KEY, customer bigint NOT NULL, status text NOT NULL, placed timestamptz NOT NULL, total numeric(12,2) NOT NULL, coupon text)
CREATE TABLE item (order_id bigint NOT NULL, line int NOT NULL, product int NOT NULL, quantity int NOT NULL, PRIMARY KEY (order_id, line))
CREATE TABLE document (id bigint PRIMARY KEY, data jsonb NOT NULL, tags text[] NOT NULL, words tsvector NOT NULL)
CREATE TABLE job (id bigint PRIMARY KEY, state text NOT NULL, priority int NOT NULL, run_at timestamptz NOT NULL, tries int NOT NULL DEFAULT 0)
CREATE UNIQUE INDEX ON customer (lower(email))
CREATE INDEX ON customer (tenant, name) WHERE deleted_at IS NULL
CREATE INDEX ON customer (name text_pattern_ops)
CREATE INDEX ON product (parent)
CREATE INDEX ON orders (customer, placed DESC)
CREATE INDEX ON orders (placed, id)
CREATE INDEX ON orders (status)
CREATE INDEX ON orders (coupon)
CREATE INDEX ON item (product)
CREATE INDEX ON document USING gin (data)
CREATE INDEX ON document USING gin (tags)
CREATE INDEX ON document USING gin (words)
CREATE INDEX ON document ((data->>'kind'))
CREATE INDEX ON job (priority DESC, run_at) WHERE state = 'ready'
CREATE VIEW spending AS SELECT customer, count(*) AS orders, sum(total) AS total FROM orders GROUP BY customer
INSERT INTO customer SELECT g, g / 4, 'Person' || g || '@example.org', 'name ' || lpad(g::text, 6, '0'), (ARRAY['de','fr','us','jp'])[1 + g % 4], CASE WHEN g % 50 = 0 THEN timestamptz '2025-01-01 00:00+00' END FROM generate_series(1, 200 * SCALE) g
INSERT INTO product SELECT g, CASE WHEN g < 50 THEN nullif(g / 5, 0) ELSE 50 + g / 5 END, 'product ' || g, 1 + g % 97 FROM generate_series(1, 50 * SCALE) g
INSERT INTO orders SELECT g, 1 + g % (200 * SCALE), CASE WHEN g % (200 * SCALE) = 0 THEN 'failed' WHEN g % 10 = 0 THEN 'open' ELSE 'done' END, timestamptz '2025-01-01 00:00+00' + g * interval '20 minutes', g / (200 * SCALE) * 25, CASE WHEN g % 100 = 0 THEN 'C' || g END FROM generate_series(1, 2000 * SCALE) g
INSERT INTO item SELECT g, l, 1 + (g + l) % (50 * SCALE), 1 + g % (7 - 2 * l) FROM generate_series(1, 2000 * SCALE) g, generate_series(1, 2) l
INSERT INTO document SELECT g, jsonb_build_object('kind', 'k' || g / 20, 'size', g % 100, 'owner', jsonb_build_object('id', g / 11)), ARRAY['t' || g / 25, 'u' || g % 7], to_tsvector('simple', 'w' || g / 15 || ' common v' || g % 11) FROM generate_series(1, 1000 * SCALE) g
INSERT INTO job SELECT g, CASE WHEN g > 500 * SCALE - 120 THEN 'ready' ELSE 'done' END, (500 * SCALE - g) % 3, timestamptz '2025-01-01 00:00+00' + g * interval '1 second' FROM generate_series(1, 500 * SCALE) g
ANALYZE
