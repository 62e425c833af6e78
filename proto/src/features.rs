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
    Standings = 2, "node localities, draining and decommissioning";
    Merges = 3, "range merges";
    PausedMoves = 4, "pausing replica moves";
    JsonAndArrays = 5, "stored json, jsonb, time and arrays";
    UserTypes = 6, "enums and domains";
    Sequences = 6, "sequences";
    Constraints = 6, "check constraints and foreign keys";
    AlteredTables = 6, "altered tables and comments";
    Views = 7, "views";
    Expressions = 7, "generated columns, and indexes with expressions or options";
    Rewrites = 7, "table rewrites, and changes that block writers";
    Schemas = 8, "schemas";
    SimpleTypes = 8, "citext, network addresses, timetz and text search";
    Databases = 9, "databases";
    RoundedTimes = 9, "time types with a precision";
    OnlineIndexes = 9, "index builds";
    Partitions = 10, "partitioned tables";
    RegClass = 10, "regclass columns";
    Roles = 11, "roles and privileges";
    StructuredTypes = 12, "ranges, bit strings, money, jsonpath and composite types";
    MoreKeys = 12, "deferrable keys, hash partitions, and keys of jsonb, intervals and more";
    SystemSettings = 12, "ALTER SYSTEM";
    WithdrawnIndexes = 12, "dropping an index beside writers";
    PresenceChecks = 12, "checks at commit that a key exists";
    InvokerViews = 13, "views with security_invoker";
    DatabaseSettings = 14, "settings for a database";
    PredefinedRoles = 14, "members of predefined roles";
    CatalogArrays = 14, "arrays of \"char\", regclass and regtype";
    InvertedIndexes = 15, "inverted indexes and their functions";
    ConvertingKeys = 16, "foreign keys between types of different kinds";
    ResolvedDefinitions = 17, "resolved definitions, and index rebuilds";
    DecimalNan = 17, "NaN in a numeric with a precision";
    Routines = 18, "functions, procedures and triggers";
    Aggregates = 19, "aggregates";
    TransitionTables = 19, "transition tables";
    NestedTypes = 19, "nested domains, and the row types of tables in columns";
    PartitionedParents = 19, "foreign keys to partitioned tables";
    Parts = 20, "large transactions, restores and bulk loads of indexes";
    ClearedSpans = 20, "spans that are cleared at once";
    MeasuredSplits = 20, "splits that record the size of each half";
    ShortKeys = 21, "short keys for new tables";
    Differences = 21, "old versions that are stored as differences";
    ShardGroups = 22, "shard groups and reference tables";
    RowSecurity = 23, "row-level security";
    WritableViews = 23, "check options, security barriers and INSTEAD OF triggers";
    Exclusions = 23, "exclusion constraints";
    Collations = 23, "collations";
    LongNumerics = 23, "numerics of more than 76 digits, or with a precision above 38";
    ExtensionTypes = 23, "hstore, ltree, unaccent and vector";
    SequenceCounters = 24, "sequences with one counter for all nodes";
    DatabaseDefaults = 24, "default privileges of one database";
    DisabledConstraints = 24, "disabled foreign keys, and triggers disabled for one partition";
    Receipts = 24, "receipts of forwarded statements";
    Ingestion = 25, "log entries whose rows are ingested as sorted files";
    Narrowing = 26, "scans that drop the columns which an index build does not need";
    LargeCommits = 26, "commits that ingest their rows, and check their parents before the seal";
    CatalogTypes = 27, "aclitem, xid, pg_lsn, regproc and its kin, and their functions";
    Locales = 28, "databases with a locale, and collations such as en_US";
    TextSearch = 28, "text search in other languages, and configurations of users";
    TransactionIds = 28, "xid8, snapshots of transactions, and the column xmin";
    LargeObjects = 28, "large objects";
    EventTriggers = 28, "event triggers";
    SearchTrees = 28, "indexes for the operators of ranges, ltree and hstore";
    NewerSql = 28, "interval fields, SQL/JSON, and other SQL of this release";
    Replication = 29, "publications, replication slots and logical messages";
    Subscriptions = 30, "subscriptions";
    Regions = 31, "preferred leaders, binding constraints and the placement of tenants";
    Retention = 31, "schedules that delete old backups, or take credentials from the platform";
    ConnectionLimits = 31, "limits of connections and of queued statements";
    VectorIndexes = 32, "vector indexes";
    HalfVectors = 32, "the type halfvec";
    JointChanges = 33, "replacing a voter in one change";
    MissedFences = 33, "fences that leave out unavailable ranges";
    KeptPlacements = 34, "placements of storage that no table has";
    EarlyClears = 34, "freeing dropped storage at once";
    BuiltInRights = 35, "privileges on built-in functions and languages";
    DatabaseLocks = 35, "advisory locks of one database";
    ListedDefinitions = 36, "rows for publications, event triggers, text search and extensions";
    Meanings = 37, "the format whose functions have computed an index or a column";
    CaseRules = 38, "the case rules of collations, and the collations of fields";
    ColumnNumbers = 38, "the numbers of dropped columns";
    DatabaseLimits = 38, "the CONNECTION LIMIT of a database";
    OrderedChanges = 39, "the order of a transaction's changes in the stream";
    BuiltFiles = 40, "log entries that carry a sorted file";
    SlicedEntries = 40, "large log entries that travel beside their message";
    PreparedTransactions = 41, "prepared transactions";
    Claims = 42, "stored owners of background tasks";
    RowExpiry = 42, "rows that expire";
    ScheduledSql = 42, "the extension pg_cron";
    Inheritance = 43, "table inheritance";
    UserRanges = 43, "range types of users";
    UserOperators = 43, "operators and casts of users";
    Xml = 43, "the type xml";
    Geometry = 43, "the geometric types";
    SmallExtensions = 43, "cube, fuzzystrmatch, intarray and other small extensions";
    Corrections = 44, "corrected names, defaults, stems and orders";
    Letters = 45, "corrected small letters and stems in text search";
    DatabaseTokens = 46, "commit tokens of one database";
    ByteLocales = 46, "locales of databases that order texts by their bytes";
    QuietSlots = 46, "the time in which a replication slot had nothing to send";
    CorrectedValues = 47, "corrected results of unaccent, and comparisons of jsonb and floats";
}

/// The format of the first release.
pub const OLDEST_FORMAT: u32 = 1;

/// The newest format that this release knows. A cluster takes it when all of its nodes do.
pub const NEWEST_FORMAT: u32 = Feature::ALL[Feature::ALL.len() - 1].format();

/// The format of release 0.1.0. Below it, this release does not run beside 0.1.0 or an earlier one
/// (rule N6).
pub const MIXED_FORMAT_MIN: u32 = 23;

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
        assert_eq!(formats, Vec::from_iter(OLDEST_FORMAT + 1..=NEWEST_FORMAT));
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
