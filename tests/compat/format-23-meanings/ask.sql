SELECT count(*) FROM visit WHERE to_timestamp(at, 'YYYY-MM-DD HH:MI') = '2025-03-02 00:30';
SELECT count(*) FROM visit WHERE moment(at) = '2025-03-02 00:30';
SELECT count(*) FROM shift WHERE to_timestamp(at, 'YYYY-MM-DD HH:MI') < '2025-03-02 06:00';
SELECT count(*), digest_of('url7') = 7 FROM page WHERE digest_of(url) = digest_of('url7');
INSERT INTO page VALUES (1000, 'url7') ON CONFLICT DO NOTHING;
SELECT add_invoice(1);
SET search_path = tenant, public;
SELECT add_invoice(2);
SELECT (SELECT count(*) FROM public.invoice), (SELECT count(*) FROM tenant.invoice);
