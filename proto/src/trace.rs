//! Spans that continue across nodes. A parent is named by its W3C `traceparent`, which calls and
//! log entries carry; the empty text means that the work is not traced.
//!
//! The program that exports spans installs a [`Propagator`]. Until then each function here costs
//! one load, and allocates nothing.

use std::sync::OnceLock;

pub use tracing::{Instrument, Span};

/// The target of the spans that are exported.
pub const TARGET: &str = "quorate_trace";

/// Converts between spans and their `traceparent`.
pub trait Propagator: Send + Sync {
    /// Makes a new span the child of a `traceparent`.
    fn set_parent(&self, span: &Span, traceparent: &str);
    /// The `traceparent` of a span; empty if its trace is not sampled.
    fn traceparent(&self, span: &Span) -> String;
}

static PROPAGATOR: OnceLock<&'static dyn Propagator> = OnceLock::new();

/// Turns tracing on for this process.
pub fn install(propagator: &'static dyn Propagator) {
    PROPAGATOR.get_or_init(|| propagator);
}

/// Whether this process exports spans.
#[inline]
pub fn is_on() -> bool {
    PROPAGATOR.get().is_some()
}

/// The span that the running code is in.
#[inline]
pub fn current() -> Span {
    if is_on() { Span::current() } else { Span::none() }
}

/// The text by which other spans name this one as their parent.
#[inline]
pub fn traceparent(span: &Span) -> String {
    match PROPAGATOR.get() {
        Some(propagator) if !span.is_none() => propagator.traceparent(span),
        _ => String::new(),
    }
}

/// Creates a span under a parent, if the work is traced. See [`child_span`](crate::child_span).
#[inline]
pub fn under(parent: &str, create: impl FnOnce() -> Span) -> Span {
    let Some(propagator) = PROPAGATOR.get().filter(|_| !parent.is_empty()) else {
        return Span::none();
    };
    let span = create();
    propagator.set_parent(&span, parent);
    span
}

/// Creates a span under a `traceparent`. The name and the fields are those of `tracing`, and are
/// evaluated only for traced work.
#[macro_export]
macro_rules! child_span {
    ($parent:expr, $($name_and_fields:tt)+) => {
        $crate::trace::under($parent, || {
            ::tracing::info_span!(target: $crate::trace::TARGET, parent: None, $($name_and_fields)+)
        })
    };
}

/// Whether a text is a `traceparent` of version 00, and if so, whether its trace is sampled.
pub fn is_sampled(traceparent: &str) -> Option<bool> {
    let [version, trace, span, flags] = traceparent.split('-').collect::<Vec<_>>()[..] else {
        return None;
    };
    let is_hex = |part: &str, digits| {
        part.len() == digits && part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    };
    let is_id = |part: &str, digits| is_hex(part, digits) && part.bytes().any(|byte| byte != b'0');
    let is_valid = version == "00" && is_id(trace, 32) && is_id(span, 16) && is_hex(flags, 2);
    u8::from_str_radix(flags, 16).ok().filter(|_| is_valid).map(|flags| flags & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c";

    #[test]
    fn a_traceparent_is_checked() {
        assert_eq!(is_sampled(&format!("{TRACE}-b7ad6b7169203331-01")), Some(true));
        assert_eq!(is_sampled(&format!("{TRACE}-b7ad6b7169203331-02")), Some(false));
        for end in ["", "-b7ad6b7169203331", "-0000000000000000-01", "-B7AD6B7169203331-01"] {
            assert_eq!(is_sampled(&format!("{TRACE}{end}")), None, "{end}");
        }
    }

    #[test]
    fn without_an_exporter_no_span_is_created() {
        let span = under(&format!("{TRACE}-b7ad6b7169203331-01"), || unreachable!("it is off"));
        assert!(span.is_none() && current().is_none());
        assert_eq!(traceparent(&span).capacity(), 0);
    }
}
