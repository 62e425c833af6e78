//! The built-in collations that order by bytes.

use serde::{Deserialize, Serialize};

/// A built-in collation that orders by bytes. Unlike the others, it is no part of a type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Bytewise {
    /// `"C"`
    C,
    /// `"POSIX"`
    Posix,
    /// `ucs_basic`
    UcsBasic,
    /// `"C.UTF-8"`
    Utf8,
    /// `"C.utf8"`
    ShortUtf8,
}

impl Bytewise {
    /// The name of the collation.
    pub fn name(self) -> &'static str {
        match self {
            Self::C => "C",
            Self::Posix => "POSIX",
            Self::UcsBasic => "ucs_basic",
            Self::Utf8 => "C.UTF-8",
            Self::ShortUtf8 => "C.utf8",
        }
    }

    /// The collation of a name.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::C, Self::Posix, Self::UcsBasic, Self::Utf8, Self::ShortUtf8];
        all.into_iter().find(|known| known.name() == name)
    }
}
