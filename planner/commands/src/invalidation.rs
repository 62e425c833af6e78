//! `UPDATE pg_constraint SET convalidated = false`, with which Rails has its fixtures checked. It
//! is the only write to a system table, and runs as a block that alters each constraint.

use quorate_catalog::names::reader::Reader;
use quorate_syntax::print::literal;
use sqlparser::tokenizer::Token;

/// The block for the statement after its first word; `None` if it is another update.
pub(crate) fn block(r: &mut Reader<'_>) -> Option<String> {
    let is_qualified = r.take("pg_catalog");
    let is_it = (!is_qualified || r.take_token(&Token::Period))
        && r.take_all(&["pg_constraint", "set", "convalidated"])
        && r.take_token(&Token::Eq)
        && r.take_all(&["false", "where"]);
    let condition = is_it.then(|| r.rest())?;
    let query = format!(
        "SELECT pg_catalog.format('ALTER TABLE ONLY %s INVALIDATE CONSTRAINT %I', \
         conrelid::regclass, conname) FROM pg_catalog.pg_constraint \
         WHERE contype IN ('c', 'f') AND conrelid <> 0 AND ({})",
        r.text_of(condition)
    );
    Some(format!(
        "DECLARE command text; BEGIN \
         IF pg_catalog.current_setting('is_superuser') <> 'on' THEN \
         RAISE 'permission denied for table pg_constraint' USING ERRCODE = '42501'; END IF; \
         FOR command IN EXECUTE {} LOOP EXECUTE command; END LOOP; END",
        literal(&query)
    ))
}
