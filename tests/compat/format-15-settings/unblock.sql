DROP INDEX by_text_day, by_text_moment;
