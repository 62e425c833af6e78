//! The times of a TPC-H run, as a table and as JSON.

use std::fmt;

use serde::Serialize;

/// The result of a run.
#[derive(Debug, Serialize)]
pub struct TpchReport {
    /// The scale factor.
    pub scale: f64,
    /// The server, and the one that it is compared with.
    pub servers: Vec<ServerReport>,
    /// The queries in the order in which they ran.
    pub queries: Vec<QueryReport>,
}

/// One server of a run.
#[derive(Debug, Serialize)]
pub struct ServerReport {
    /// Host, port and database.
    pub address: String,
    /// The version that it reports.
    pub version: String,
    /// The time for its rows, indexes and statistics, if it was loaded.
    pub load_seconds: Option<f64>,
}

/// One query on all servers.
#[derive(Debug, Serialize)]
pub struct QueryReport {
    /// From 1 to 22.
    pub number: u8,
    /// One for each server.
    pub timings: Vec<Timing>,
    /// Whether a round or a server has returned other rows than the first.
    pub answers_differ: bool,
}

/// One query on one server.
#[derive(Debug, Default, Clone, Serialize)]
pub struct Timing {
    /// The time of each round.
    pub seconds: Vec<f64>,
    /// The rows of the answer.
    pub rows: usize,
    /// The error that has ended its rounds.
    pub error: Option<String>,
}

impl Timing {
    fn best(&self) -> Option<f64> {
        self.seconds.iter().copied().reduce(f64::min).filter(|_| self.error.is_none())
    }
}

impl QueryReport {
    /// The speed of the first server, relative to that of the second.
    fn ratio(&self) -> Option<f64> {
        let [first, second] = &self.timings[..] else { return None };
        Some(second.best()? / first.best()?)
    }

    fn is_right(&self) -> bool {
        !self.answers_differ && self.timings.iter().all(|timing| timing.error.is_none())
    }
}

impl TpchReport {
    /// Whether every query has run, with the same answer each time.
    pub fn is_consistent(&self) -> bool {
        self.queries.iter().all(QueryReport::is_right)
    }
}

fn geometric_mean(values: &[f64]) -> f64 {
    (values.iter().map(|value| value.ln()).sum::<f64>() / values.len() as f64).exp()
}

fn cell(value: Option<f64>) -> String {
    value.map_or_else(|| format!("{:>10}", "-"), |value| format!("{value:>10.3}"))
}

impl fmt::Display for TpchReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "TPC-H at scale {}, in seconds", self.scale)?;
        let mut header = format!("query{:>8}", "rows");
        for (letter, server) in ('A'..).zip(&self.servers) {
            write!(f, "{letter}: {}, version {}", server.address, server.version)?;
            match server.load_seconds {
                Some(seconds) => writeln!(f, ", loaded in {seconds:.1} s")?,
                None => writeln!(f)?,
            }
            header += &format!("   {letter} first    {letter} best");
        }
        let is_compared = self.servers.len() > 1;
        writeln!(f, "\n{header}{}", if is_compared { "     B / A" } else { "" })?;
        for query in &self.queries {
            write!(f, "{:>5}{:>8}", query.number, query.timings[0].rows)?;
            for timing in &query.timings {
                write!(f, "{}{}", cell(timing.seconds.first().copied()), cell(timing.best()))?;
            }
            if is_compared {
                write!(f, "{}", cell(query.ratio()))?;
            }
            for (letter, timing) in ('A'..).zip(&query.timings) {
                timing.error.iter().try_for_each(|error| write!(f, "  {letter}: {error}"))?;
            }
            writeln!(f, "{}", if query.answers_differ { "  the answers differ" } else { "" })?;
        }
        let right = self.queries.iter().filter(|query| query.is_right()).count();
        writeln!(f, "\n{right} of {} queries ran with equal answers", self.queries.len())?;
        let times = Vec::from_iter(self.queries.iter().filter_map(|query| query.timings[0].best()));
        if !times.is_empty() {
            writeln!(f, "geometric mean of A's best times: {:.3} s", geometric_mean(&times))?;
        }
        let ratios = Vec::from_iter(self.queries.iter().filter_map(QueryReport::ratio));
        if let Some(worst) = ratios.iter().copied().reduce(f64::min) {
            let mean = geometric_mean(&ratios);
            writeln!(f, "A's speed relative to B's: geometric mean {mean:.2}, worst {worst:.2}")?;
        }
        Ok(())
    }
}
