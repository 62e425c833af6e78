//! The terms of inverted indexes: those that a value has, and those that a condition asks for.
//!
//! # Invariants
//!
//! * The terms of every value for which a condition holds satisfy the condition's [`Query`]. The
//!   reverse need not be true, so a scan tests the condition on each row that it finds.
//! * Terms are stored. A change to how they are made needs a new storage format.

mod documents;
mod extensions;
mod ranges;

use quorate_types::array::element_of;
use quorate_types::error::SqlResult;
use quorate_types::fulltext::query::Node;
use quorate_types::keyenc::{self, Datum};
use quorate_types::order::Comparator;
use quorate_types::simple::search;
use quorate_types::value::exact;
use quorate_types::{PgType, Simple};

use crate::arrays::elements;
use crate::cast::string;
use crate::text::prefixes::Syntax;
use crate::text::trigrams::{self, Measure, Trigram};

/// Bytes of a term that are stored as they are. The rest is replaced by a hash.
const TERM_BYTES_MAX: usize = 64;

/// The term of an empty array. No element has an empty term.
const EMPTY: Vec<u8> = Vec::new();

/// How the values of a column are cut into terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    /// Each scalar of a `jsonb` value with its path, and the keys at the top level.
    Json,
    /// The same without the keys: `jsonb_path_ops`.
    JsonPaths,
    /// The elements of an array.
    Elements,
    /// The lexemes of a `tsvector`.
    Lexemes,
    /// The trigrams of a text.
    Trigrams,
    /// The value itself, as with `btree_gin`.
    Scalar,
    /// The width and the lower bound of a range or a multirange.
    Ranges,
    /// The keys and the pairs of an `hstore`.
    Pairs,
    /// The labels of an `ltree`, as one term.
    Path,
}

/// How a condition relates an indexed value to another value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// `@>`, and `?&`.
    Contains,
    /// `<@`
    Within,
    /// `&&`, `?|`, and `= ANY` of the other value.
    Overlaps,
    /// `=`
    Equals,
    /// `?`, and `= ANY` of the indexed value.
    Has,
    /// `@@`
    Matches,
    /// `@?`
    HasPath,
    /// The other value is a pattern.
    Like(Syntax),
    /// An operator of similarity.
    Resembles(Measure),
}

/// The levels of alternating `&` and `|` in a `tsquery` that an index answers.
const NESTING_MAX: usize = 64;

/// A condition on the terms of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Query {
    /// The value has this term.
    Term(Vec<u8>),
    /// The value has a term with this prefix.
    Prefix(Vec<u8>),
    /// The value has one of these two terms, or one between them.
    Between(Vec<u8>, Vec<u8>),
    /// At least so many of these hold.
    AtLeast(usize, Vec<Query>),
}

impl Query {
    const ALWAYS: Self = Self::AtLeast(0, Vec::new());
    const NEVER: Self = Self::AtLeast(1, Vec::new());

    fn term(term: Vec<u8>) -> Self {
        Self::Term(shortened(term))
    }

    fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        let parts = Vec::from_iter(parts);
        Self::AtLeast(parts.len(), parts)
    }

    fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        Self::AtLeast(1, Vec::from_iter(parts))
    }
}

/// FNV-1a, which is the same in every release.
fn hash(start: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(start, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

const HASH_START: u64 = 0xcbf2_9ce4_8422_2325;

fn shortened(mut term: Vec<u8>) -> Vec<u8> {
    if term.len() > TERM_BYTES_MAX {
        let rest = hash(HASH_START, &term.split_off(TERM_BYTES_MAX));
        term.extend(rest.to_be_bytes());
    }
    term
}

/// The term of a value that is not NULL. Equal values of comparable types have the same one.
fn scalar_term(value: &Datum<'_>, ty: PgType) -> SqlResult<Vec<u8>> {
    if ty.is_integer() || ty.is_oid() || matches!(ty, PgType::Numeric(_)) {
        return Ok(exact(value, ty)?.key());
    }
    let mut term = Vec::new();
    keyenc::encode_part(value, ty, &mut term).map(|()| term)
}

/// The terms of an array's elements; `None` stands for NULL.
fn element_terms(array: &Datum<'_>, ty: PgType) -> SqlResult<Vec<Option<Vec<u8>>>> {
    let element = element_of(ty).unwrap_or(ty);
    let term =
        |value: &Datum<'_>| (!value.is_null()).then(|| scalar_term(value, element)).transpose();
    elements(array, element)?.iter().map(term).collect()
}

fn trigram_term(trigram: Trigram) -> Vec<u8> {
    String::from_iter(trigram).into_bytes()
}

impl Scheme {
    /// The scheme for a column of this type and operator class, if there is one.
    pub fn of(ty: PgType, class: Option<&str>) -> Option<Self> {
        let class = class.map(|name| name.rsplit('.').next().unwrap_or(name).trim_matches('"'));
        let class = class.map(str::to_ascii_lowercase);
        let is_text = ty.is_string() && !matches!(ty, PgType::Char(_));
        Some(match (ty.plain(), class.as_deref()) {
            (_, Some("gin_trgm_ops" | "gist_trgm_ops")) => is_text.then_some(Self::Trigrams)?,
            (PgType::Jsonb, None | Some("jsonb_ops")) => Self::Json,
            (PgType::Jsonb, Some("jsonb_path_ops")) => Self::JsonPaths,
            (PgType::Array(_), None | Some("array_ops" | "gin__int_ops")) => Self::Elements,
            (PgType::Simple(Simple::TsVector), None | Some("tsvector_ops")) => Self::Lexemes,
            (PgType::Simple(Simple::Range(of) | Simple::Multirange(of)), _) => {
                ranges::has_coordinates(of.ty()).then_some(Self::Ranges)?
            }
            (PgType::Simple(Simple::Hstore), _) => Self::Pairs,
            (PgType::Simple(Simple::Ltree), _) => Self::Path,
            // Such types have operators that terms cannot answer, as `<<` of addresses.
            (PgType::Simple(_), _) | (_, Some(_)) => return None,
            (ty, None) => keyenc::can_be_key(ty).then_some(Self::Scalar)?,
        })
    }

    /// The terms of a value, ascending and without repeats.
    pub fn terms(self, value: &Datum<'_>, ty: PgType) -> SqlResult<Vec<Vec<u8>>> {
        let terms = match self {
            _ if value.is_null() => Vec::new(),
            Self::Json | Self::JsonPaths => documents::terms(string(value)?, self == Self::Json)?,
            Self::Elements => match element_terms(value, ty)? {
                all if all.is_empty() => vec![EMPTY],
                all => all.into_iter().flatten().collect(),
            },
            Self::Lexemes => {
                let document = search::vector(value.bytes()?)?;
                document.entries().iter().map(|entry| entry.lexeme.clone().into_bytes()).collect()
            }
            Self::Trigrams => {
                trigrams::trigrams(string(value)?).into_iter().map(trigram_term).collect()
            }
            Self::Scalar => vec![scalar_term(value, ty)?],
            Self::Ranges => vec![ranges::term(value, ty)?],
            Self::Pairs => extensions::of_pairs(value)?,
            Self::Path => vec![extensions::of_path(value)?],
        };
        let mut terms: Vec<Vec<u8>> = terms.into_iter().map(shortened).collect();
        terms.sort_unstable();
        terms.dedup();
        Ok(terms)
    }

    /// The relation that a call states for its argument at `place`, if the scheme can answer it.
    pub fn relation(self, function: &str, place: usize) -> Option<Relation> {
        let is_json = matches!(self, Self::Json | Self::JsonPaths);
        let has_parts = matches!(self, Self::Elements | Self::Ranges | Self::Path);
        Some(match (function, place, self) {
            ("pg_contains", 0, _) | ("pg_contained", 1, _) if is_json => Relation::Contains,
            ("pg_json_has" | "exist" | "defined", 0, Self::Json | Self::Pairs) => Relation::Has,
            ("pg_json_has_any", 0, Self::Json | Self::Pairs) => Relation::Overlaps,
            ("pg_json_has_all", 0, Self::Json | Self::Pairs) => Relation::Contains,
            ("pg_path_exists", 0, _) if is_json => Relation::HasPath,
            ("pg_ts_match", ..) if is_json || self == Self::Lexemes => Relation::Matches,
            ("pg_contains", 0, _) | ("pg_contained", 1, _) if has_parts || self == Self::Pairs => {
                Relation::Contains
            }
            ("pg_contains" | "pg_contained", ..) if has_parts => Relation::Within,
            ("pg_overlaps", _, Self::Elements | Self::Ranges)
            | ("pg_adjacent", _, Self::Ranges) => Relation::Overlaps,
            ("pg_match", _, Self::Path) => Relation::Matches,
            ("similarity_op", _, Self::Trigrams)
            | ("word_similarity_op" | "strict_word_similarity_op", 1, Self::Trigrams)
            | (
                "word_similarity_commutator_op" | "strict_word_similarity_commutator_op",
                0,
                Self::Trigrams,
            ) => Relation::Resembles(Measure::of(function)),
            (_, 0, Self::Trigrams) => Relation::Like(Syntax::of(function)?),
            _ => return None,
        })
    }

    /// Whether the scheme can answer an equality of two types. One may be that of array elements.
    pub fn compares(self, ty: PgType, other: PgType) -> bool {
        matches!(self, Self::Elements | Self::Scalar | Self::Trigrams | Self::Ranges | Self::Path)
            && Comparator::of(ty, other).is_some()
    }

    /// The terms that an indexed value needs to stand in a relation to a value of type `ty`.
    pub fn query(self, relation: Relation, value: &Datum<'_>, ty: PgType) -> SqlResult<Query> {
        let term = |bytes: Option<Vec<u8>>| bytes.map_or(Query::NEVER, Query::term);
        Ok(match (self, relation) {
            _ if value.is_null() => Query::NEVER,
            (Self::Json | Self::JsonPaths, _) => {
                documents::query(relation, value, ty, self == Self::Json)?
            }
            (Self::Lexemes, _) => {
                search::query(value.bytes()?)?.0.as_ref().map_or(Query::NEVER, lexemes_of)
            }
            (Self::Ranges, _) => ranges::query(relation, value, ty)?,
            (Self::Pairs, _) => extensions::pairs_query(relation, value, ty)?,
            (Self::Path, _) => extensions::path_query(relation, value, ty)?,
            (Self::Trigrams, _) => trigrams_of(relation, string(value)?),
            (Self::Scalar, Relation::Equals) | (_, Relation::Has) => {
                Query::term(scalar_term(value, ty)?)
            }
            (_, Relation::Equals) => match element_terms(value, ty)? {
                all if all.is_empty() => Query::Term(EMPTY),
                all => Query::all(all.into_iter().flatten().map(Query::term)),
            },
            (_, Relation::Contains) => Query::all(element_terms(value, ty)?.into_iter().map(term)),
            (_, Relation::Within) => {
                Query::any(element_terms(value, ty)?.into_iter().chain([Some(EMPTY)]).map(term))
            }
            _ => Query::any(element_terms(value, ty)?.into_iter().map(term)),
        })
    }
}

fn lexemes_of(node: &Node) -> Query {
    lexemes_within(node, NESTING_MAX)
}

/// A chain of one operator becomes one list. What is nested deeper than `levels` does not narrow
/// the search; the rows that the index finds are checked anyway.
fn lexemes_within(node: &Node, levels: usize) -> Query {
    let is_any = match node {
        Node::Value(operand) if operand.prefix => {
            return Query::Prefix(operand.lexeme.bytes().take(TERM_BYTES_MAX).collect());
        }
        Node::Value(operand) => return Query::term(operand.lexeme.clone().into_bytes()),
        Node::Or(..) if levels > 0 => true,
        Node::And(..) | Node::Phrase(..) if levels > 0 => false,
        _ => return Query::ALWAYS,
    };
    let (mut parts, mut pending) = (Vec::new(), vec![node]);
    while let Some(node) = pending.pop() {
        match (node, is_any) {
            (Node::Or(a, b), true) | (Node::And(a, b) | Node::Phrase(a, b, _), false) => {
                pending.extend([&**b, &**a]);
            }
            _ => parts.push(lexemes_within(node, levels - 1)),
        }
    }
    if is_any { Query::any(parts) } else { Query::all(parts) }
}

fn trigrams_of(relation: Relation, text: &str) -> Query {
    let all = match relation {
        Relation::Like(syntax) => trigrams::required_by(&syntax.as_like(text)),
        _ => trigrams::trigrams(text),
    };
    // A similarity is at most the share of these trigrams that a value has.
    let least = match relation {
        Relation::Resembles(by) => (by.threshold() * 0.9999 * all.len() as f64).ceil() as usize,
        _ => all.len(),
    };
    Query::AtLeast(
        least,
        all.into_iter().map(|trigram| Query::Term(trigram_term(trigram))).collect(),
    )
}
