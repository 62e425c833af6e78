//! The log on standard error.

use std::io::IsTerminal as _;

use serde::Deserialize;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _};

use crate::traces::{self, TraceConfig};

/// How log lines look.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Lines for people, in colour on a terminal
    #[default]
    Text,
    /// One JSON object in each line
    Json,
}

/// Starts the log of the process, and the export of its spans.
///
/// # Errors
/// The filter or the endpoint does not parse.
pub fn start(
    filter: Option<&str>,
    format: LogFormat,
    traces: Option<&TraceConfig>,
) -> Result<(), String> {
    let filter = format!("{},{}=off", filter.unwrap_or("warn"), quorate_proto::trace::TARGET);
    let filter = EnvFilter::try_new(filter).map_err(|e| format!("--log: {e}"))?;
    let spans = traces.map(traces::start).transpose()?;
    let has_colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let lines = match format {
        LogFormat::Text => lines.with_ansi(has_colour).boxed(),
        LogFormat::Json => lines.with_ansi(false).json().flatten_event(true).boxed(),
    };
    tracing_subscriber::registry().with(spans).with(lines.with_filter(filter)).init();
    Ok(())
}
