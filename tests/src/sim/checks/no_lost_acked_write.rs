//! What was acknowledged before a transaction began is seen by it, through any gateway; what was
//! refused is never seen; what is unknown may be either, but whole (see [`super::bank_sum`]).

use super::{Outcomes, Seen};

/// `outcomes`: the outcomes that clients had received when the observing transaction began.
///
/// # Errors
/// Which transfer is lost, altered or should not be there.
pub fn check(seen: &Seen, outcomes: &Outcomes) -> Result<(), String> {
    for (number, transfer) in &outcomes.acknowledged {
        match seen.ledger.get(number) {
            None => return Err(format!("transfer {number} was acknowledged and is not there")),
            Some(other) if other != transfer => {
                return Err(format!("transfer {number} is {other:?}, it was {transfer:?}"));
            }
            Some(_) => {}
        }
    }
    match outcomes.refused.iter().find(|number| seen.ledger.contains_key(number)) {
        Some(number) => Err(format!("transfer {number} was refused and is there")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Transfer;
    use super::*;

    const TRANSFER: Transfer = Transfer { from: 1, to: 2, amount: 5 };

    fn outcomes() -> Outcomes {
        let mut outcomes = Outcomes::default();
        outcomes.acknowledged.insert(1, TRANSFER);
        outcomes.refused.insert(2);
        outcomes
    }

    #[test]
    fn a_lost_transfer_is_found() {
        let mut seen = Seen::default();
        assert!(check(&seen, &outcomes()).unwrap_err().contains("1 was acknowledged"));
        seen.ledger.insert(1, Transfer { amount: 6, ..TRANSFER });
        assert!(check(&seen, &outcomes()).is_err());
        seen.ledger.insert(1, TRANSFER);
        // A transfer with an unknown outcome may be there.
        seen.ledger.insert(3, TRANSFER);
        assert_eq!(check(&seen, &outcomes()), Ok(()));
    }

    #[test]
    fn a_refused_transfer_that_happened_is_found() {
        let mut seen = Seen::default();
        seen.ledger.extend([(1, TRANSFER), (2, TRANSFER)]);
        assert!(check(&seen, &outcomes()).unwrap_err().contains("2 was refused"));
    }
}
