//! The spans of a session's transactions and statements.

use quorate_planner::error::SqlState;
use quorate_planner::syntax::fingerprint::{comments, without_values_or_comments};
use quorate_proto::child_span;
use quorate_proto::trace::{self, Span};
use tracing::field::Empty;

use super::{Request, Session};

/// The most bytes of a statement that a span shows.
const TEXT_BYTES_MAX: usize = 2_048;

/// The trace of the open transaction.
pub(super) struct Trace {
    /// The `traceparent` of its next statements; empty if it is not sampled.
    parent: String,
    /// The span of the whole transaction, unless the client has brought a trace.
    transaction: Span,
}

/// The parent that a comment names, as sqlcommenter writes it: `/*traceparent='00-…'*/`.
fn parent_in(text: &str) -> Option<String> {
    const KEY: &str = "traceparent";
    text.contains(KEY).then(|| comments(text))?.iter().find_map(|comment| {
        let value = comment.split_once(KEY)?.1.trim_start_matches([' ', '=', ':', '\'', '"']);
        let value = value.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').next()?;
        trace::is_sampled(value).map(|is_sampled| if is_sampled { value } else { "" }.to_owned())
    })
}

impl Session {
    /// The span of a request. The first of a transaction starts its trace.
    pub(super) fn span_of(&mut self, request: &Request<'_>) -> Span {
        let of_portal;
        let (name, text) = match request {
            Request::Text(text) => ("statement", *text),
            Request::Prepare { text, .. } => ("prepare", *text),
            Request::Execute { portal, .. } => {
                let Some(portal) = self.portals.portal(portal) else { return Span::none() };
                of_portal = portal.prepared.clone();
                ("statement", of_portal.statement.source())
            }
            Request::Sync if self.executor.txn.is_implicit() => ("commit", ""),
            _ => return Span::none(),
        };
        self.span_named(name, text)
    }

    pub(super) fn span_named(&mut self, name: &'static str, text: &str) -> Span {
        let node = self.executor.gateway.kv().sender().connector().this_node().map(|node| node.0);
        let (user, database) = (&*self.executor.client.user, &*self.executor.client.database);
        let trace = self.trace.get_or_insert_with(|| {
            let transaction = match parent_in(text) {
                Some(_) => Span::none(),
                None => tracing::info_span!(
                    target: trace::TARGET, parent: None, "transaction",
                    otel.kind = "server", node, db.user = user, db.namespace = database,
                    otel.status_code = Empty, db.response.status_code = Empty,
                ),
            };
            Box::new(Trace { parent: trace::traceparent(&transaction), transaction })
        });
        if let Some(parent) = parent_in(text) {
            trace.parent = parent;
        }
        let shown = || {
            let mut shown = without_values_or_comments(text);
            shown.truncate(shown.floor_char_boundary(TEXT_BYTES_MAX));
            shown
        };
        child_span!(
            &trace.parent,
            "statement",
            otel.name = name,
            node,
            db.system.name = "postgresql",
            db.namespace = database,
            db.query.text = (!text.is_empty()).then(shown),
            otel.status_code = Empty,
            db.response.status_code = Empty,
        )
    }

    /// Marks a statement's span and its transaction as failed. The message may quote values.
    pub(super) fn mark_failed(&self, statement: &Span, sqlstate: SqlState) {
        let Some(trace) = &self.trace else { return };
        for span in [statement, &trace.transaction] {
            span.record("otel.status_code", "error");
            span.record("db.response.status_code", sqlstate.code());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn only_a_comment_names_the_parent() {
        let found = |text: &str| parent_in(&text.replace('@', PARENT));
        assert_eq!(found("SELECT 1 /*action='x',traceparent='@'*/;").as_deref(), Some(PARENT));
        assert_eq!(found("-- traceparent: @\nSELECT 1").as_deref(), Some(PARENT));
        assert_eq!(found("SELECT '/*traceparent=@*/'"), None);
        assert_eq!(found("SELECT 1 /*traceparent='@0'*/"), None);
        let unsampled = format!("SELECT 1 /*traceparent='{}'*/", PARENT.replace("-01", "-00"));
        assert_eq!(found(&unsampled).as_deref(), Some(""));
    }
}
