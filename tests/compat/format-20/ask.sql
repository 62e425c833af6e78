SELECT count(*), sum(n) FROM reading;
SELECT count(*) FROM reading WHERE kind = 3;
SELECT indexdef FROM pg_indexes WHERE indexname = 'reading_kind';
