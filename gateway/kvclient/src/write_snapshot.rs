//! Handles of a transaction that see its own writes only up to a command. A statement whose rows
//! are still being fetched does not see later writes, as in PostgreSQL.

use super::buffer::Written;
use super::txn::Txn;

impl Txn {
    /// A handle of the current statement that does not see what is written from now on.
    pub(super) fn snapshot_of_writes(&self) -> Self {
        let view = self.frozen.clone().unwrap_or_else(|| self.state.lock().buffer.view());
        Self { frozen: Some(view), ..self.duplicate() }
    }

    /// Calls a function with the transaction's writes as this handle sees them.
    pub(super) fn written<T>(&self, look: impl FnOnce(Written<'_>) -> T) -> T {
        look(self.state.lock().buffer.seen_by(self.frozen.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use quorate_catalog::kv::conformance::check_marks_and_views;
    use quorate_catalog::kv::{KvTxn as _, ScanRequest, Span, WriteOp};

    use crate::Txn;
    use crate::tests::{cluster, write};

    proptest! {
        #[test]
        fn marks_and_views_agree_with_the_model(script in vec(any::<(u8, u8)>(), 0..60)) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
            runtime.unwrap().block_on(async {
                let (_, kv) = cluster();
                write(&kv, &["a", "c"], "stored").await.unwrap();
                check_marks_and_views(&Txn::begin(kv, true), &script).await.unwrap();
            });
        }
    }

    #[tokio::test]
    async fn a_frozen_handle_sees_what_was_written_before_and_no_more() {
        let (_, kv) = cluster();
        write(&kv, &["a", "b", "c"], "0").await.unwrap();
        let txn = Txn::begin(kv, true);
        txn.write(WriteOp::put("b", "1")).unwrap();
        let mark = txn.mark();
        let frozen = txn.view();
        txn.write(WriteOp::put("b", "2")).unwrap();
        txn.write(WriteOp::delete("c")).unwrap();
        txn.write(WriteOp::insert("d", "2")).unwrap();
        for _ in 0..2 {
            let page = frozen.scan(ScanRequest::all(Span::new("a", "z"))).await.unwrap();
            let row = |key, value| (Bytes::from_static(key), Bytes::from_static(value));
            assert_eq!(page.rows, [row(b"a", b"0"), row(b"b", b"1"), row(b"c", b"0")]);
            let values = frozen.get(vec!["b".into(), "d".into()]).await.unwrap();
            assert_eq!(values, [Some("1".into()), None]);
            txn.roll_back(mark);
            txn.write(WriteOp::delete("b")).unwrap();
        }
        assert_eq!(txn.get(vec!["b".into()]).await.unwrap(), [None]);
    }
}
