//! An index finds the rows that the table has, even while it is built or dropped.

use std::collections::BTreeSet;

use super::Seen;

/// # Errors
/// Which transfers of the payer are found by one way only.
pub fn check(seen: &Seen) -> Result<(), String> {
    let Some((payer, found)) = &seen.by_payer else { return Ok(()) };
    let rows = seen.ledger.iter().filter(|(_, transfer)| transfer.from == *payer);
    let rows: BTreeSet<i64> = rows.map(|(number, _)| *number).collect();
    let apart: Vec<_> = rows.symmetric_difference(found).collect();
    match apart.is_empty() {
        true => Ok(()),
        false => Err(format!("transfers {apart:?} of {payer} are in the table or the index alone")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Transfer;
    use super::*;

    #[test]
    fn a_missing_and_a_left_over_entry_are_found() {
        let mut seen = Seen::default();
        seen.ledger.insert(1, Transfer { from: 7, to: 2, amount: 5 });
        seen.ledger.insert(2, Transfer { from: 8, to: 2, amount: 5 });
        assert_eq!(check(&seen), Ok(()));
        for (found, right) in [(vec![1], true), (vec![], false), (vec![1, 2], false)] {
            seen.by_payer = Some((7, found.into_iter().collect()));
            assert_eq!(check(&seen).is_ok(), right, "{seen:?}");
        }
    }
}
