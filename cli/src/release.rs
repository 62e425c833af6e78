//! The release that this program is.

use std::sync::LazyLock;

/// The commit that it was built from. Only this crate knows it, so that a commit does not make
/// cargo compile the others again.
pub const COMMIT: &str = env!("QUORATE_COMMIT");

/// The release's number and its commit.
pub const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("QUORATE_COMMIT"), ")");

/// What `--version` prints after the program's name.
pub static WITH_FORMAT: LazyLock<String> =
    LazyLock::new(|| format!("{VERSION} format {}", quorate_proto::NEWEST_FORMAT));
