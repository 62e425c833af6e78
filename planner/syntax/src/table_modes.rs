//! The modes of table locks, and their conflicts, as in PostgreSQL.

/// The mode of a table lock, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TableMode {
    /// Taken by a query.
    AccessShare,
    /// Taken by a statement that locks rows, or checks a foreign key.
    RowShare,
    /// Taken by a statement that writes.
    RowExclusive,
    /// Excludes schema changes.
    ShareUpdateExclusive,
    /// Excludes writers, and may be shared.
    Share,
    /// Excludes writers and schema changes.
    ShareRowExclusive,
    /// Admits only queries.
    Exclusive,
    /// Admits nothing.
    AccessExclusive,
}

/// For each mode, a bit for each mode that it conflicts with. The lowest bit is the weakest mode.
const CONFLICTS: [u8; 8] = [
    0b1000_0000,
    0b1100_0000,
    0b1111_0000,
    0b1111_1000,
    0b1110_1100,
    0b1111_1100,
    0b1111_1110,
    0b1111_1111,
];

impl TableMode {
    /// All modes, weakest first.
    pub const ALL: [Self; 8] = [
        Self::AccessShare,
        Self::RowShare,
        Self::RowExclusive,
        Self::ShareUpdateExclusive,
        Self::Share,
        Self::ShareRowExclusive,
        Self::Exclusive,
        Self::AccessExclusive,
    ];

    /// PostgreSQL's number for the mode, from 1.
    pub fn number(self) -> u32 {
        self as u32 + 1
    }

    /// The mode with that number.
    pub fn of_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.number() == number)
    }

    /// Whether ordinary statements take the mode. No two such modes conflict.
    pub fn is_weak(self) -> bool {
        self <= Self::RowExclusive
    }

    /// The mode as `LOCK TABLE` spells it, in lower case.
    pub fn words(self) -> &'static [&'static str] {
        match self {
            Self::AccessShare => &["access", "share"],
            Self::RowShare => &["row", "share"],
            Self::RowExclusive => &["row", "exclusive"],
            Self::ShareUpdateExclusive => &["share", "update", "exclusive"],
            Self::Share => &["share"],
            Self::ShareRowExclusive => &["share", "row", "exclusive"],
            Self::Exclusive => &["exclusive"],
            Self::AccessExclusive => &["access", "exclusive"],
        }
    }

    /// The mode as `pg_locks` shows it.
    pub fn name(self) -> &'static str {
        match self {
            Self::AccessShare => "AccessShareLock",
            Self::RowShare => "RowShareLock",
            Self::RowExclusive => "RowExclusiveLock",
            Self::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
            Self::Share => "ShareLock",
            Self::ShareRowExclusive => "ShareRowExclusiveLock",
            Self::Exclusive => "ExclusiveLock",
            Self::AccessExclusive => "AccessExclusiveLock",
        }
    }
}

/// A set of modes, with a bit for each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableModes(pub u8);

impl TableModes {
    /// The set of one mode.
    pub fn of(mode: TableMode) -> Self {
        Self(1 << mode as u8)
    }

    /// Whether the set has a mode.
    pub fn has(self, mode: TableMode) -> bool {
        self.0 & Self::of(mode).0 != 0
    }

    /// Whether the set has no mode.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Adds a mode.
    pub fn insert(&mut self, mode: TableMode) {
        self.0 |= Self::of(mode).0;
    }

    /// Removes a mode.
    pub fn remove(&mut self, mode: TableMode) {
        self.0 &= !Self::of(mode).0;
    }

    /// The modes, weakest first.
    pub fn iter(self) -> impl Iterator<Item = TableMode> {
        TableMode::ALL.into_iter().filter(move |mode| self.has(*mode))
    }

    /// Whether one of the modes conflicts with this one.
    pub fn conflict_with(self, mode: TableMode) -> bool {
        self.0 & CONFLICTS[mode as usize] != 0
    }
}
