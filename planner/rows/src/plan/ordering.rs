//! The orders in which an index can return its rows.

use quorate_bind::tree::SortKey;
use quorate_catalog::{IndexDef, IndexId};
use quorate_types::order::Direction;

use super::paths::Finder;
use super::restrictions::Restriction;
use super::{Access, Equal, Mixed};

/// How an index is read for a wanted order.
#[derive(Default)]
pub(super) struct Reading {
    /// The leading keys of that order which the rows then have.
    pub ordered: usize,
    pub reverse: bool,
    pub mixed: Option<Mixed>,
}

impl Access {
    /// Whether a column has the same single value in all keys.
    pub(super) fn is_fixed(&self, at: usize) -> bool {
        let first = self.keys[0].equal.get(at).filter(|equal| equal.is_single());
        first.is_some() && self.keys.iter().all(|keys| keys.equal.get(at) == first)
    }

    fn excludes_null(&self, at: usize) -> bool {
        self.keys.iter().all(|keys| match keys.equal.get(at) {
            Some(equal) => *equal != Equal::Null,
            None => at == keys.equal.len() && keys.not_null,
        })
    }
}

impl Finder<'_, '_> {
    /// Whether the conditions leave a key of an order only one value.
    fn is_constant(&self, key: &SortKey) -> bool {
        let is_single = |restriction| {
            matches!(
                restriction,
                Restriction::Values([_]) | Restriction::Null | Restriction::Truth(_)
            )
        };
        key.expr.as_const().is_some()
            || self.conditions.iter().any(|parsed| {
                is_single(parsed.2) && parsed.1 == key.expr.unordered() && !key.expr.is_volatile()
            })
    }

    /// How to read some keys of an index. With `may_mix`, columns may have different directions.
    pub fn reading(
        &self,
        index: &IndexDef,
        access: &Access,
        order: &[SortKey],
        may_mix: bool,
    ) -> Reading {
        let def = &self.table.def;
        let columns = def.key_columns(index);
        let has_nulls = |at: usize| {
            !access.excludes_null(at)
                && def.part(columns[at].0).is_none_or(|column| column.nullable)
        };
        let is_unique = (index.unique || index.id == IndexId::PRIMARY)
            && !(0..index.columns.len()).any(has_nulls);
        // No two rows tie on so many columns.
        let deciding = if is_unique { index.columns.len() } else { columns.len() };
        let fixed = (0..deciding).take_while(|at| access.is_fixed(*at)).count();
        let (mut directions, mut ordered): (Vec<Direction>, _) = (Vec::new(), 0);
        for key in order {
            while let Some(last) =
                directions.last().filter(|_| access.is_fixed(fixed + directions.len()))
            {
                directions.push(Direction::of_index(last.descending));
            }
            let at = fixed + directions.len();
            if at < deciding && !self.is_constant(key) {
                let natural = Direction::of_index(key.direction.descending);
                let direction = if has_nulls(at) { key.direction } else { natural };
                let is_plain = direction == *directions.first().unwrap_or(&natural);
                let is_part = self
                    .ordered_part(columns[at])
                    .is_some_and(|expr| self.estimator.asker.is_part(&key.expr, &expr));
                if !is_part || !is_plain && !may_mix {
                    break;
                }
                directions.push(direction);
            }
            ordered += 1;
        }
        let reverse = directions.first().is_some_and(|direction| direction.descending);
        match directions.iter().all(|direction| *direction == Direction::of_index(reverse)) {
            true => Reading { ordered, reverse, mixed: None },
            false => Reading { ordered, reverse: false, mixed: Some(Mixed { fixed, directions }) },
        }
    }
}
