//! The features of the storage format: what nodes may store or send only once all of them know it
//! (rule N3 of `docs/protocol.md`). `docs/storage-format.md` says how to add one.

use std::fmt;

macro_rules! features {
    ($($name:ident = $format:literal, $description:literal;)*) => {
        /// Something that a cluster can store from a certain format on. Newer features are greater.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Feature {
            $(#[doc = $description] $name,)*
        }

        impl Feature {
            /// All features, oldest first.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The first format that has the feature.
            pub const fn format(self) -> u32 {
                match self {
                    $(Self::$name => $format,)*
                }
            }
        }

        impl fmt::Display for Feature {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str(match self {
                    $(Self::$name => $description,)*
                })
            }
        }
    };
}

features! {
    DatabaseTokens = 46, "commit tokens of one database";
    ByteLocales = 46, "locales of databases that order texts by their bytes";
    QuietSlots = 46, "the time in which a replication slot had nothing to send";
    CorrectedValues = 47, "corrected results of unaccent, and comparisons of jsonb and floats";
    CatalogLevel = 48, "catalogs that record the level to which they have been lifted";
    SystemReplicas = 48, "as many replicas of the system's ranges as any table has";
    Epochs = 49, "one liveness epoch for each node";
}

/// The oldest format whose data opens.
pub const OLDEST_FORMAT: u32 = 1;

/// The newest format that this release knows. A cluster takes it when all of its nodes do.
pub const NEWEST_FORMAT: u32 = Feature::ALL[Feature::ALL.len() - 1].format();

/// The oldest format that a cluster serves in, and that a peer's release must know (rule N6).
pub const MIXED_FORMAT_MIN: u32 = 45;

/// The format to which a cluster below [`MIXED_FORMAT_MIN`] rises in one step (rule N3).
pub const JUMP_FORMAT: u32 = Feature::CatalogLevel.format();

/// Whether a cluster, a range or a folder of this format serves nothing until it has risen.
pub const fn must_rise(format: u32) -> bool {
    format < MIXED_FORMAT_MIN
}

impl Feature {
    /// Whether a cluster or a range of this format has the feature.
    pub const fn is_in(self, format: u32) -> bool {
        format >= self.format()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_in_the_order_of_their_formats_and_no_format_is_empty() {
        let mut formats = Vec::from_iter(Feature::ALL.iter().map(|feature| feature.format()));
        formats.dedup();
        assert_eq!(formats, Vec::from_iter(MIXED_FORMAT_MIN + 1..=NEWEST_FORMAT));
    }

    #[test]
    fn every_format_is_documented_and_has_data_in_the_tests() {
        let page = include_str!("../../docs/storage-format.md");
        for format in OLDEST_FORMAT..=NEWEST_FORMAT {
            assert!(page.contains(&format!("\n| {format} | ")), "format {format} has no row");
            let data = format!("{}/../tests/compat/format-{format}", env!("CARGO_MANIFEST_DIR"));
            assert!(std::path::Path::new(&data).is_dir(), "{data}");
        }
    }
}
