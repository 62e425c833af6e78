//! A node's location: `region=eu,zone=a`, from the widest place to the narrowest.

use std::fmt;
use std::str::FromStr;

/// Places a locality may name.
const PLACES_MAX: usize = 8;

/// The places of a node, the widest first; none if nothing is known.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Locality(Vec<(String, String)>);

/// Why a text is no locality.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is no locality: name places from the widest on, like region=eu,zone=a")]
pub struct NoLocality(String);

impl FromStr for Locality {
    type Err = NoLocality;

    fn from_str(text: &str) -> Result<Self, NoLocality> {
        let wrong = || NoLocality(text.to_owned());
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let mut places: Vec<(String, String)> = Vec::new();
        for place in text.split(',') {
            let (kind, name) = place.split_once('=').ok_or_else(wrong)?;
            let (kind, name) = (kind.trim().to_owned(), name.trim().to_owned());
            let known = places.iter().any(|(other, _)| *other == kind);
            let plain = |word: &str| {
                !word.is_empty() && !word.contains(|c: char| c == '=' || c.is_whitespace())
            };
            if known || !plain(&kind) || !plain(&name) || places.len() == PLACES_MAX {
                return Err(wrong());
            }
            places.push((kind, name));
        }
        Ok(Self(places))
    }
}

impl fmt::Display for Locality {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (kind, name)) in self.0.iter().enumerate() {
            write!(f, "{}{kind}={name}", if i == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

impl Locality {
    /// Whether this locality has all places of `places`; it may have more.
    pub fn is_within(&self, places: &Self) -> bool {
        self.lacks(places) == 0
    }

    /// How many places of `places` this locality lacks.
    pub fn lacks(&self, places: &Self) -> usize {
        places.0.iter().filter(|place| !self.0.contains(place)).count()
    }
}

/// The sum of [`nearness`] over all pairs: the less, the better the nodes are spread.
pub fn total_nearness(nodes: &[&Locality]) -> u64 {
    let with_later = |(at, a): (usize, &&Locality)| -> u64 {
        nodes[at + 1..].iter().map(|b| nearness(a, b)).sum()
    };
    nodes.iter().enumerate().map(with_later).sum()
}

/// How close two nodes are: 0 if they have no place in common, and much more with each narrower
/// place they share.
pub fn nearness(a: &Locality, b: &Locality) -> u64 {
    let shared = a.0.iter().zip(&b.0).take_while(|(a, b)| a == b).count();
    match shared {
        0 => 0,
        shared => 1 << (4 * shared.min(PLACES_MAX)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_the_nearer_the_narrower_the_place_they_share() {
        let at = |text: &str| text.parse::<Locality>().expect(text);
        let (a, b) = (at("region=eu,zone=a"), at(" region = eu , zone = b "));
        assert!(nearness(&a, &a) > 8 * nearness(&a, &b));
        assert!(nearness(&a, &b) > 0);
        assert_eq!(nearness(&a, &at("region=us,zone=a")), 0);
        assert_eq!(nearness(&a, &at("")), 0);
        assert!(a.is_within(&at("zone=a")) && a.is_within(&at("")) && !a.is_within(&b));
        assert_eq!(b.to_string(), "region=eu,zone=b");
        for wrong in ["eu", "region=", "=eu", "region=e u", "zone=a,zone=b", "region=a=b", ","] {
            assert!(wrong.parse::<Locality>().is_err(), "{wrong}");
        }
    }
}
