SELECT count(*), sum(balance), sum(length(note)) FROM account;
SELECT id, left(note, 8) FROM account WHERE balance = 11001;
