//! Gives the rules of a collation to the functions that change or ignore the case of letters.

use quorate_functions::cast::is_text;
use quorate_functions::text::collations::{ASCII_PATTERN, with_rules};
use quorate_types::collation::{CaseRules, CollationId};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::pattern::depends_on_letters;

use super::Binder;
use crate::tree::Expr;

/// The functions that look for one text in another.
const SEARCHES: [&str; 6] =
    ["replace", "split_part", "starts_with", "string_to_array", "string_to_table", "strpos"];

/// Whether the second argument of a call is a regular expression.
fn has_pattern(name: &str, args: &[Expr]) -> bool {
    let takes_one = matches!(name, "pg_match" | "pg_imatch")
        || name.starts_with("regexp_")
        || name == "substring" && args.len() == 2;
    takes_one && args.len() > 1 && args[..2].iter().all(|arg| is_text(arg.ty))
}

impl Binder<'_> {
    /// The case rules of a collation.
    pub(super) fn case_rules(&self, collation: CollationId) -> CaseRules {
        match collation {
            CollationId::Default => CaseRules::of_database(self.context.catalog.locale()),
            CollationId::Bytewise(bytewise) => bytewise.case_rules(),
            CollationId::Typed(text) => text.collation().case_rules(),
        }
    }

    /// The call of `lower`, `upper` or `initcap` under some rules.
    pub(super) fn in_case(&mut self, name: &str, text: Expr, rules: CaseRules) -> SqlResult<Expr> {
        match with_rules(name).filter(|_| rules != CaseRules::Unicode) {
            Some(name) => self.plain_call(name, vec![text, Expr::text(rules.name())]),
            None => self.plain_call(name, vec![text]),
        }
    }

    /// The rules of a call that changes the case of a text.
    pub(super) fn rules_of_call(&self, name: &str, args: &[Expr]) -> SqlResult<Option<CaseRules>> {
        match args {
            [text] if with_rules(name).is_some() && is_text(text.ty) => {
                let collation = self.needed_collation(args, "a change of case")?;
                Ok(Some(self.case_rules(collation)))
            }
            _ => Ok(None),
        }
    }

    /// Makes a search in a text follow the collation. As in PostgreSQL 15, none can follow one that
    /// is not deterministic.
    pub(super) fn prepare_search(&mut self, name: &str, args: &mut [Expr]) -> SqlResult<()> {
        let is_regular = has_pattern(name, args);
        if !is_regular && !SEARCHES.contains(&name) {
            return Ok(());
        }
        let collation = self.common_collation(&*args).collation;
        let is_loose = collation.typed().is_some_and(|text| !text.collation().is_deterministic);
        if is_loose && self.reader.depth == 0 && !self.reader.is_stored {
            return Err(SqlError::unsupported("a search under a nondeterministic collation")
                .with_hint("Give the text a deterministic collation with COLLATE."));
        }
        if is_regular
            && self.case_rules(collation) == CaseRules::Ascii
            && args[1].as_arg().text().is_none_or(depends_on_letters)
        {
            args[1] = self.plain_call(ASCII_PATTERN, vec![std::mem::take(&mut args[1])])?;
        }
        Ok(())
    }
}
