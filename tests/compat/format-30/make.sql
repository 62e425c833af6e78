CREATE TABLE person (id int PRIMARY KEY, name text);
INSERT INTO person VALUES (1, 'Ann');
CREATE ROLE keeper SUPERUSER;
CREATE SUBSCRIPTION people CONNECTION 'host=/nowhere user=me password=secret' PUBLICATION a, "B"
    WITH (connect = false, slot_name = 'kept', disable_on_error);
ALTER SUBSCRIPTION people OWNER TO keeper;
CREATE DATABASE shop;
\connect shop
CREATE SUBSCRIPTION orders CONNECTION 'postgres://me@%2Fnowhere/shop' PUBLICATION c
    WITH (connect = false, slot_name = NONE);
