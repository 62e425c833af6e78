CREATE TABLE visit (id int PRIMARY KEY, at text, day date GENERATED ALWAYS AS (to_date(at, 'YYYY-MM-DD')) STORED);
CREATE INDEX by_moment ON visit (to_timestamp(at, 'YYYY-MM-DD HH:MI'));
INSERT INTO visit SELECT g, '2025-03-02 ' || (1 + g % 12) || ':30' FROM generate_series(1, 120) g;
CREATE TABLE shift (at text) PARTITION BY LIST (to_number(at, '99'));
CREATE TABLE first_shift PARTITION OF shift FOR VALUES IN (1);
INSERT INTO shift VALUES ('01');
