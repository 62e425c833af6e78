//! The collation of an expression, and how those of operands combine. The rules are those of
//! section 24.2.1 of PostgreSQL's manual.

use serde::{Deserialize, Serialize};

use super::{Bytewise, Collated, DEFAULT};
use crate::PgType;
use crate::array::element_of;

/// Any collation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CollationId {
    /// The collation of the database.
    #[default]
    Default,
    /// One that orders by bytes.
    Bytewise(Bytewise),
    /// One that types have, as the type `text` with it.
    Typed(Collated),
}

impl CollationId {
    /// The collation that is part of a type or of its elements.
    pub fn in_type(ty: PgType) -> Option<Self> {
        let text = Collated::in_type(element_of(ty).unwrap_or(ty))?;
        (!text.is_default()).then(|| Self::Typed(text.with_base(PgType::Text)))
    }

    /// The name of the collation.
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => DEFAULT,
            Self::Bytewise(bytewise) => bytewise.name(),
            Self::Typed(text) => &text.collation().name,
        }
    }

    /// The collation, if it is a built-in one that orders by bytes.
    pub fn bytewise(self) -> Option<Bytewise> {
        if let Self::Bytewise(bytewise) = self { Some(bytewise) } else { None }
    }

    /// The collation, if types have it.
    pub fn typed(self) -> Option<Collated> {
        if let Self::Typed(text) = self { Some(text) } else { None }
    }
}

/// Where a collation comes from. A later one takes precedence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Origin {
    /// Nothing has given one.
    #[default]
    None,
    /// A system table, the type `name` or a routine's call. It conflicts with no other.
    Weak,
    /// A column, a field or a domain.
    Implicit,
    /// A `COLLATE` clause.
    Explicit,
}

/// The collation of an expression.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Derived {
    /// The collation.
    pub collation: CollationId,
    /// Where it comes from.
    pub origin: Origin,
    /// Another collation of the same origin, if the operands disagree.
    pub rival: Option<CollationId>,
}

impl Derived {
    /// A collation that no other contradicts. The database's counts only if it is explicit.
    pub fn new(collation: CollationId, origin: Origin) -> Self {
        match collation {
            CollationId::Default if origin != Origin::Explicit => Self::default(),
            _ => Self { collation, origin, rival: None },
        }
    }

    /// A collation that orders by bytes, if there is one.
    pub fn of_bytewise(bytewise: Option<Bytewise>, origin: Origin) -> Self {
        Self::new(bytewise.map_or(CollationId::Default, CollationId::Bytewise), origin)
    }

    /// The collation of a construct with both operands. In a conflict between a language and the
    /// order of bytes, the language comes first: stored definitions follow it.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        let is_typed = |derived: Self| {
            derived.origin == Origin::Implicit && derived.collation.typed().is_some()
        };
        let rank = |derived: Self| (derived.origin, is_typed(derived));
        if rank(self) != rank(other) {
            let (first, second) =
                if rank(self) > rank(other) { (self, other) } else { (other, self) };
            let rival = (first.origin == second.origin).then_some(second.collation);
            return Self { rival: first.rival.or(rival), ..first };
        }
        let differs = self.origin > Origin::Weak && self.collation != other.collation;
        Self { rival: differs.then_some(other.collation).or(self.rival).or(other.rival), ..self }
    }

    /// The collation of a column or a subquery that has the expression's value.
    #[must_use]
    pub fn of_column(self) -> Self {
        match self.rival {
            Some(rival) if rival.typed().is_some() || self.collation.typed().is_none() => {
                Self::default()
            }
            _ => Self::new(self.collation, self.origin.min(Origin::Implicit)),
        }
    }
}
