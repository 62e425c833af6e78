//! What `TABLESAMPLE` computes.

use quorate_types::error::{SqlError, SqlState};
use quorate_types::keyenc::Datum;
use sha2::{Digest as _, Sha256};

use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_sample_share(float8) float8 nonstrict", |_, v| match v[0] {
        Datum::Float8(percent @ 0.0..=100.0) => Ok(Datum::Float8(percent / 100.0)),
        _ => {
            let message = "sample percentage must be between 0 and 100";
            Err(SqlError::new(SqlState::INVALID_TABLESAMPLE_ARGUMENT, message))
        }
    });
    // Like `random()`, but deterministic for a given text.
    all.add("pg_sample_draw(text) float8", |_, v| {
        let hash = Sha256::digest(v[0].bytes()?);
        let share = |below, byte: &u8| (below + f64::from(*byte)) / 256.0;
        Ok(Datum::Float8(hash[..6].iter().fold(0.0, share)))
    });
}
