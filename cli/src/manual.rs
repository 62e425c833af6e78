//! Files that a package ships with the program: manual pages and shell completions.

use std::io;
use std::path::Path;

use clap::CommandFactory;
use clap_complete::Shell;

use crate::args::Cli;
use crate::output;

/// Prints what a shell has to read so that Tab completes commands and flags.
pub fn print_completions(shell: Shell) {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut text);
    output::print(format_args!("{}", String::from_utf8_lossy(&text)));
}

/// Writes a page for `quorate` and one for each of its commands.
///
/// # Errors
/// The folder cannot be written.
pub fn write_pages(folder: &Path) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    clap_mangen::generate_to(Cli::command(), folder)
}
