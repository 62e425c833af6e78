//! Hash joins, and the filters that their build sides give to scans.

use std::sync::Arc;

use datafusion::common::JoinType;
use quorate_bind::tree::{Col, Expr, JoinKind, Kind, Op};
use quorate_rows::plan::{Node, Plan, Scan};
use quorate_types::error::{SqlError, SqlResult};

use super::{Computed, Lowerer};
use crate::formula::Yield;
use crate::steps::{Join, Step, Work};
use crate::values::common_type;

/// The scan of a column, if dropping its rows by that column drops from a plan's result exactly the
/// rows with those values.
#[recursive::recursive]
fn source_of(plan: &Plan, col: Col) -> Option<&Arc<Scan>> {
    let kind = match &plan.node {
        Node::Scan(scan) => {
            return scan.table.columns.iter().any(|(_, known)| *known == col).then_some(scan);
        }
        Node::Op(Op::Filter(_) | Op::Compute(_)) | Node::Hashed { .. } => {
            return source_of(&plan.inputs[0], col);
        }
        Node::Batch(inner) => return source_of(inner, col),
        Node::Op(Op::Aggregate { keys, sets: None, .. }) => {
            let (_, key) = keys.iter().find(|(known, _)| *known == col)?;
            return source_of(&plan.inputs[0], key.as_column()?);
        }
        Node::Op(Op::Join(kind, _)) => *kind,
        Node::Lookup(lookup) => lookup.kind,
        _ => return None,
    };
    let left = plan.inputs.first().filter(|_| kind != JoinKind::Full);
    let right = plan.inputs.last().filter(|_| kind == JoinKind::Inner);
    left.into_iter().chain(right).find_map(|input| source_of(input, col))
}

/// The integer column that a key is, perhaps as an integer of another size.
pub fn integer_column(key: &Expr) -> Option<Col> {
    match (&key.kind, key.args.as_slice()) {
        _ if !key.ty.is_integer() => None,
        (Kind::Cast { .. }, [value]) => integer_column(value),
        _ => key.as_column(),
    }
}

impl Lowerer<'_, '_> {
    /// DataFusion builds its hash table of the left input. So the sides change places, unless the
    /// left one is known to be much smaller.
    pub(super) fn join(&mut self, plan: &Plan, kind: JoinKind, on: &[Expr]) -> SqlResult<Step> {
        let Some(Plan { node: Node::Hashed { keys, .. }, inputs, .. }) = plan.inputs.last() else {
            return Err(SqlError::internal("a join without a hash table"));
        };
        let mut sides = [&inputs[0], &plan.inputs[0]];
        let mut pairs = Vec::from_iter(keys.iter().map(<[Expr; 2]>::each_ref));
        let mut kind = match kind {
            JoinKind::Inner => JoinType::Inner,
            JoinKind::Left => JoinType::Right,
            JoinKind::Full => JoinType::Full,
            JoinKind::Semi => JoinType::RightSemi,
            JoinKind::Anti => JoinType::RightAnti,
        };
        let [right, left] = sides;
        if left.is_known && right.is_known && left.rows * 2.0 < right.rows {
            sides.reverse();
            pairs.iter_mut().for_each(|pair| pair.reverse());
            kind = kind.swap();
        }
        let mut built = Computed::of(self.plan(sides[0], None)?);
        let outer_filters = self.key_filters.len();
        let drops_unmatched =
            !matches!(kind, JoinType::Right | JoinType::RightAnti | JoinType::Full);
        let filters = pairs
            .iter()
            .map(|pair| drops_unmatched.then(|| self.add_key_filter(*pair, sides[1])).flatten());
        let filters = Vec::from_iter(filters);
        let mut probing = Computed::of(self.plan(sides[1], None)?);
        self.key_filters.truncate(outer_filters);
        let condition =
            (!on.is_empty()).then(|| self.bound(&Expr::all(on.to_vec()))).transpose()?;
        let mut join = Join { kind, keys: Vec::new(), condition, key_filters: Vec::new() };
        for ([key, probe], filter) in pairs.into_iter().zip(filters) {
            let yields = common_type(key.ty, probe.ty).map_or(Yield::Key, Yield::Value);
            let key = self.column_for(&mut built, key, yields)?;
            join.keys.push([key, self.column_for(&mut probing, probe, yields)?]);
            join.key_filters.extend(filter.map(|number| (key, number)));
        }
        let columns = self.typed(plan.live.iter().copied());
        Ok(Step {
            inputs: vec![built.finish(), probing.finish()],
            ..Step::leaf(Work::Join(join), columns)
        })
    }

    /// Lets the keys of a hash table filter a scan of the probing side. Returns the filter's
    /// number.
    fn add_key_filter(&mut self, [key, probe]: [&Expr; 2], probing: &Plan) -> Option<usize> {
        let col = integer_column(probe).filter(|_| key.ty.is_integer())?;
        let scan = Arc::clone(source_of(probing, col)?);
        let number = self.new_number();
        self.key_filters.push((scan, col, number));
        Some(number)
    }
}
