-- Release 0.3.0 ran this on the data of format-23-meanings.
INSERT INTO visit VALUES (1000, '2025-03-02 12:30');
INSERT INTO page VALUES (500, 'url500');
