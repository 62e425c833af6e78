//! The command line of `compare`.

use std::time::Duration;

/// The usage text.
pub const USAGE: &str = "\
usage: compare [--seed N] [--seconds S] [--count K] [--url URL] [--postgres URL]
  --seed N         what everything is drawn from (default: a fresh seed, printed)
  --round N        the first round: repeats a finding without what was before it
  --seconds S      how long to go on (default 60)
  --count K        how many statements to compare at most
  --url URL        a Quorate that runs already (default: a demo of its own)
  --postgres URL   a PostgreSQL 15 that runs already, with locale C.UTF-8 (default: its own)
  --jobs K         connections to each server (default 4)
  --out FILE       where to write a script for each kind of difference
  --harmful        look into wrong rows, hangs and internal errors only, and fail only for them
  --refusals       list what was refused, and what PostgreSQL leaves open
  --paths ROUNDS   compare access paths instead: a larger table with indexes and its twin without,
                   which is on the server of --postgres if that is given
  --scenarios ROUNDS
                   compare foreign keys, modifiers, volatile calls, time zones and large tables
  --rights ROUNDS  compare whose rights apply; replaces the roles ra, rb and rc, the schemas
                   s1 and s2, and the databases rights_a, rights_b and rights_c
  --catalog ROUNDS compare the system tables and dumps; replaces the database compared and the
                   roles ca, cb, cd and \"C c\"
  --sessions ROUNDS
                   compare whole sessions; replaces the database compared_sessions and the roles
                   sa and sb, and needs max_prepared_transactions above 0
  --help           this text
Tables named t, l or r with an underscore and a number are dropped and made anew.";

/// What was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The seed; none for a fresh one.
    pub seed: Option<u64>,
    /// The first round.
    pub round: u64,
    /// How long to run.
    pub time: Duration,
    /// How many statements to compare at most.
    pub count: usize,
    /// Quorate's URL.
    pub url: Option<String>,
    /// PostgreSQL's URL.
    pub postgres: Option<String>,
    /// Connections to each server.
    pub jobs: usize,
    /// Where scripts go.
    pub out: Option<String>,
    /// Whether only the most harmful differences are investigated.
    pub harmful: bool,
    /// Whether refusals are listed.
    pub refusals: bool,
    /// The rounds in which access paths are compared instead.
    pub paths: Option<u64>,
    /// The rounds in which scenarios are compared instead.
    pub scenarios: Option<u64>,
    /// The scenarios about rights that are compared instead.
    pub rights: Option<u64>,
    /// The rounds in which catalogs are compared instead.
    pub catalog: Option<u64>,
    /// The sessions that are compared instead.
    pub sessions: Option<u64>,
    /// Whether only the usage is asked for.
    pub help: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            seed: None,
            round: 0,
            time: Duration::from_secs(60),
            count: usize::MAX,
            url: None,
            postgres: None,
            jobs: 4,
            out: None,
            harmful: false,
            refusals: false,
            paths: None,
            scenarios: None,
            rights: None,
            catalog: None,
            sessions: None,
            help: false,
        }
    }
}

impl Options {
    /// Reads the arguments; an error says what is wrong with them.
    pub fn parse(args: &[String]) -> Result<Options, String> {
        let mut options = Options::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut text = || args.next().cloned().ok_or_else(|| format!("{arg} needs a value"));
            let number = |text: Result<String, String>| {
                let text = text?;
                text.parse::<u64>().map_err(|_| format!("{arg}: {text:?} is no number"))
            };
            let size = |text| number(text).map(|n| usize::try_from(n).unwrap_or(usize::MAX));
            match arg.as_str() {
                "--seed" => options.seed = Some(number(text())?),
                "--round" => options.round = number(text())?,
                "--seconds" => options.time = Duration::from_secs(number(text())?),
                "--count" => {
                    options.count = size(text())?;
                    options.time = options.time.max(Duration::from_secs(86_400));
                }
                "--url" => options.url = Some(text()?),
                "--postgres" => options.postgres = Some(text()?),
                "--jobs" => options.jobs = size(text())?.max(1),
                "--out" => options.out = Some(text()?),
                "--paths" => options.paths = Some(number(text())?),
                "--scenarios" => options.scenarios = Some(number(text())?),
                "--rights" => options.rights = Some(number(text())?),
                "--catalog" => options.catalog = Some(number(text())?),
                "--sessions" => options.sessions = Some(number(text())?),
                "--harmful" => options.harmful = true,
                "--refusals" => options.refusals = true,
                "--help" | "-h" => options.help = true,
                _ => return Err(format!("{arg}: no such option")),
            }
        }
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        Options::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn options_are_read() {
        let options = parse("--seed 7 --seconds 5 --jobs 0 --url postgres://x").unwrap();
        assert_eq!((options.seed, options.jobs), (Some(7), 1));
        assert_eq!(options.time, Duration::from_secs(5));
        assert_eq!(options.url.as_deref(), Some("postgres://x"));
    }

    #[test]
    fn what_is_wrong_is_said() {
        assert_eq!(parse("--seed").unwrap_err(), "--seed needs a value");
        assert_eq!(parse("--seed x").unwrap_err(), "--seed: \"x\" is no number");
        assert_eq!(parse("--sed 1").unwrap_err(), "--sed: no such option");
    }
}
