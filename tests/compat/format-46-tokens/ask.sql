-- A restore leaves out tokens after 24 hours, so only the data can answer this.
\c shop
SELECT txn_status('payment-1');
