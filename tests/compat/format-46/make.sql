-- The statements that made data.tar.gz and backup.tar.gz.
CREATE DATABASE shop;
\c shop
CREATE TABLE payment (id int PRIMARY KEY);
BEGIN;
SET LOCAL quorate.commit_token = 'payment-1';
INSERT INTO payment VALUES (1);
COMMIT;
CREATE DATABASE ascii_only LOCALE 'C' TEMPLATE template0;
\c ascii_only
CREATE TABLE word (written text PRIMARY KEY);
INSERT INTO word VALUES ('ä'), ('a'), ('Z');
