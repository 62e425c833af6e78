//! The command line of `quorate sql`.

use clap::Args;
use std::path::PathBuf;

/// The address used when none is given.
pub const DEFAULT_URL: &str = "postgres://quorate@127.0.0.1:26257/quorate";

/// Options of `quorate sql`.
#[derive(Args, Clone, Debug, Default)]
pub struct ShellOptions {
    /// Server, as postgres://user@host:port/database
    #[arg(value_name = "URL", default_value = DEFAULT_URL)]
    pub url: String,

    /// Directory with ca.crt and optionally the user's certificate (client.NAME.crt,
    /// client.NAME.key) [default: the server's certificate is not verified unless sslrootcert is
    /// given]
    #[arg(long, env = "QUORATE_CERTS_DIR", value_name = "FOLDER")]
    pub certs_dir: Option<PathBuf>,

    /// Run this (SQL, or one backslash command) and exit; may be repeated
    #[arg(short = 'c', long = "command", value_name = "SQL")]
    pub commands: Vec<String>,

    /// Run this file (- is standard input) and exit; may be repeated, and runs after all -c
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    pub files: Vec<PathBuf>,

    /// Run all -c and -f in one transaction
    #[arg(short = '1', long)]
    pub single_transaction: bool,

    /// Write results to this file
    #[arg(short = 'o', long = "output", value_name = "FILE")]
    pub output: Option<PathBuf>,

    /// Set a variable; ON_ERROR_STOP=1 ends a script at its first error with exit code 3
    #[arg(short = 'v', long = "set", visible_alias = "variable", value_name = "NAME=VALUE")]
    pub variables: Vec<String>,

    /// Print values with a bar between them, without aligning them
    #[arg(short = 'A', long = "no-align")]
    pub unaligned: bool,

    /// Print rows only
    #[arg(short = 't', long = "tuples-only")]
    pub tuples_only: bool,

    /// Print comma-separated values
    #[arg(long, conflicts_with = "unaligned")]
    pub csv: bool,

    /// Print an array of JSON objects, one for each row
    #[arg(long, conflicts_with_all = ["unaligned", "csv", "expanded"])]
    pub json: bool,

    /// Print a line for each value instead of each row
    #[arg(short = 'x', long)]
    pub expanded: bool,

    /// Print no command tags and no greeting
    #[arg(short = 'q', long)]
    pub quiet: bool,
}
