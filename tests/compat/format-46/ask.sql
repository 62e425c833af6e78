SELECT txn_status('payment-1');
\c shop
SELECT id FROM payment;
\c ascii_only
SELECT upper(written) FROM word ORDER BY written;
