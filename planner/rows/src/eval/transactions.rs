//! The functions that ask for ids of transactions.

use quorate_functions::transactions::{Question, id_in, snapshot_name, value_of};
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use crate::{Reply, Run};

pub(super) fn ask(
    run: &Run,
    question: Question,
    args: &[Datum<'_>],
    ty: PgType,
) -> SqlResult<Reply> {
    run.session.check_is_own()?;
    let other = args.first().map(id_in).transpose()?.unwrap_or_default();
    let txn = run.txn.clone();
    Ok(Reply::Later(Box::pin(async move {
        match question {
            Question::Id | Question::IdIfAssigned => {
                let id = txn.transaction_id(question == Question::Id).await?;
                id.map_or(Ok(Datum::Null), |id| value_of(id, ty))
            }
            Question::Snapshot => Ok(txn.ended_transactions().await?.to_bytes().into()),
            Question::Export => Ok(snapshot_name(txn.exported_timestamp().await?).into()),
            Question::Status => {
                let status = txn.transaction_status(other).await?;
                Ok(status.map_or(Datum::Null, |word| word.to_owned().into()))
            }
        }
    })))
}
