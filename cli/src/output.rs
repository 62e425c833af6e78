//! Standard output of the commands. Unlike `println!` it does not panic when the reader has left,
//! so a command in a pipe such as `quorate cert create | head -1` finishes its work.

use std::fmt::Arguments;
use std::io::{self, Write as _};
use std::sync::OnceLock;

/// The first write error other than a closed pipe.
static FAILURE: OnceLock<io::Error> = OnceLock::new();

/// Prints a line, with the arguments of `println!`.
macro_rules! say {
    ($($argument:tt)*) => {
        $crate::output::print(format_args!("{}\n", format_args!($($argument)*)))
    };
}
pub(crate) use say;

/// Prints text.
pub fn print(text: Arguments<'_>) {
    let mut out = io::stdout().lock();
    if let Err(error) = out.write_fmt(text).and_then(|()| out.flush())
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        FAILURE.get_or_init(|| error);
    }
}

/// Why output was lost, if any was: the command then ends with an error.
pub fn failure() -> Option<&'static io::Error> {
    FAILURE.get()
}
