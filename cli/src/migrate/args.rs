//! The command line of `quorate migrate`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_benches::args::parse_duration;

/// `quorate migrate`
#[derive(Debug, Args)]
pub struct MigrateArgs {
    /// The phase
    #[command(subcommand)]
    pub phase: Command,
}

/// The phases of a move.
#[derive(Debug, Clone, Subcommand)]
pub enum Command {
    /// List what Quorate would refuse or do differently; changes nothing, and exits with 1 if
    /// something blocks the move
    Check {
        #[command(flatten)]
        source: SourceArgs,
        /// Check for `copy`, which needs no replication
        #[arg(long)]
        offline: bool,
        /// As JSON
        #[arg(long)]
        json: bool,
    },
    /// Copy a database that nobody writes to; changes nothing in it
    Copy {
        #[command(flatten)]
        servers: ServerArgs,
        /// Stop before the rows, so that you can give the tables shard keys
        #[arg(long)]
        tables_only: bool,
    },
    /// Copy a database that is in use, and go on applying its changes; returns when Quorate has
    /// caught up
    Follow {
        #[command(flatten)]
        servers: ServerArgs,
        /// Stop before the rows, so that you can give the tables shard keys
        #[arg(long)]
        tables_only: bool,
        /// Go on after a schema change that you have made on both sides
        #[arg(long)]
        accept_schema: bool,
    },
    /// Compare all rows of both sides; exits with 1 and names the keys if some differ
    Verify(ServerArgs),
    /// Stop the writes to PostgreSQL, and open Quorate for them; PostgreSQL then follows Quorate
    Cutover(SwitchArgs),
    /// Stop the writes to Quorate, and open PostgreSQL for them; Quorate then follows PostgreSQL
    Back(SwitchArgs),
    /// Show the phase, the side that takes writes, and whether the other keeps up
    Status(ServerArgs),
    /// End the move: remove its slot, publications and subscriptions
    Finish {
        #[command(flatten)]
        servers: ServerArgs,
        /// After the cutover: PostgreSQL is gone, so clean up only in Quorate
        #[arg(long)]
        without_source: bool,
    },
}

/// The database that moves.
#[derive(Debug, Clone, Args)]
pub struct SourceArgs {
    /// The PostgreSQL database, as a URL or name=value pairs; PGPASSWORD or ~/.pgpass may give the
    /// password
    #[arg(value_name = "URL", env = "QUORATE_MIGRATE_FROM", hide_env_values = true)]
    pub url: String,
    /// Leave out an object and what needs it, named as `check` names it; a final * matches any
    /// rest; may be repeated
    #[arg(long, value_name = "OBJECT")]
    pub skip: Vec<String>,
    /// The pg_dump to run [default: one that is at least as new as the server]
    #[arg(long, value_name = "FILE", env = "QUORATE_PG_DUMP")]
    pub pg_dump: Option<PathBuf>,
}

/// Both sides of a move.
#[derive(Debug, Clone, Args)]
pub struct ServerArgs {
    #[command(flatten)]
    pub source: SourceArgs,
    /// The Quorate cluster, as a superuser, best with several nodes. Without a database, the new
    /// one gets the source's name
    #[arg(
        long,
        value_name = "URL",
        env = "QUORATE_MIGRATE_TO",
        hide_env_values = true,
        default_value = "postgres://quorate@127.0.0.1:26257"
    )]
    pub to: String,
    /// Directory with ca.crt and the user's certificate, for a secure cluster
    #[arg(long, env = "QUORATE_CERTS_DIR", value_name = "FOLDER")]
    pub certs_dir: Option<PathBuf>,
    /// How the nodes reach PostgreSQL [default: as this command does]
    #[arg(long, value_name = "URL")]
    pub source_address: Option<String>,
    /// The hosts and ports at which PostgreSQL reaches the nodes [default: those of --to]
    #[arg(long, value_name = "URL")]
    pub target_address: Option<String>,
    /// Accept that an object differs between the sides, named as the comparison names it; a final *
    /// matches any rest; may be repeated
    #[arg(long, value_name = "OBJECT")]
    pub accept: Vec<String>,
    /// Tables that `copy` and `verify` read at a time
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub jobs: u16,
    /// The index of the node in `to` that is tried first.
    #[arg(skip)]
    pub first_node: usize,
}

/// `cutover` and `back`
#[derive(Debug, Clone, Args)]
pub struct SwitchArgs {
    #[command(flatten)]
    pub servers: ServerArgs,
    /// Give up and take writes again if the other side lacks the last change after this time
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub timeout: Duration,
    /// Do not let the side that stops follow the other
    #[arg(long)]
    pub no_way_back: bool,
    /// Go on although PostgreSQL will run the code of tables' owners as a superuser
    #[arg(long)]
    pub trust_owners: bool,
    /// Do not compare all rows first, unless the subscription has missed one
    #[arg(long)]
    pub trust_rows: bool,
}

impl Command {
    /// The database that moves.
    pub fn source(&self) -> &SourceArgs {
        match self {
            Self::Check { source, .. } => source,
            Self::Copy { servers, .. }
            | Self::Follow { servers, .. }
            | Self::Verify(servers)
            | Self::Status(servers)
            | Self::Finish { servers, .. } => &servers.source,
            Self::Cutover(args) | Self::Back(args) => &args.servers.source,
        }
    }

    /// Both sides, unless the command needs only the source.
    pub fn servers(&mut self) -> Option<&mut ServerArgs> {
        match self {
            Self::Check { .. } => None,
            Self::Copy { servers, .. } | Self::Follow { servers, .. } => Some(servers),
            Self::Verify(servers) | Self::Status(servers) | Self::Finish { servers, .. } => {
                Some(servers)
            }
            Self::Cutover(args) | Self::Back(args) => Some(&mut args.servers),
        }
    }
}

/// Whether one of some patterns names an object.
pub fn matches(patterns: &[String], object: &str) -> bool {
    patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
        Some(start) => object.starts_with(start),
        None => object == pattern,
    })
}

impl SourceArgs {
    /// Whether the operator leaves an object out.
    pub fn skips(&self, object: &str) -> bool {
        matches(&self.skip, object)
    }
}
