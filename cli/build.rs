//! Records the commit that the program is built from.

use std::process::Command;

/// Names the commit where there is no repository, as in an exported tree.
const VARIABLE: &str = "QUORATE_COMMIT";
/// The digits of a commit that are shown.
const DIGITS: usize = 8;

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    Some(text.trim().to_owned())
}

/// The commit of the checkout. Asks cargo to run this again when that changes.
fn checked_out() -> Option<String> {
    // An exported tree may lie inside another project's repository.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD", "packed-refs"].into_iter().chain(branch.as_deref()) {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo would take a missing file for a change each time.
        if std::path::Path::new(&path).exists() {
            println!("cargo:rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn main() {
    println!("cargo:rerun-if-env-changed={VARIABLE}");
    let commit = std::env::var(VARIABLE).ok().or_else(checked_out);
    let commit: String = commit.as_deref().unwrap_or("unknown").chars().take(DIGITS).collect();
    println!("cargo:rustc-env={VARIABLE}={commit}");
}
