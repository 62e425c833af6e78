//! Hash joins, and the filters that their build sides give to scans.

use std::sync::Arc;

use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::{self as df, LogicalPlanBuilder};
use quorate_bind::tree::{Col, Expr, JoinKind, Kind, Op};
use quorate_rows::plan::{Node, Plan, Scan};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};

use super::{Lowerer, extended};
use crate::error::OrSql as _;
use crate::physical::SharedFilter;

/// One input of a join.
struct Side<'p> {
    plan: &'p Plan,
    keys: Vec<&'p Expr>,
    /// The keys as further columns, and the names of those.
    values: Vec<df::Expr>,
    names: Vec<Column>,
}

impl<'p> Side<'p> {
    fn of(plan: &'p Plan) -> Self {
        Self { plan, keys: Vec::new(), values: Vec::new(), names: Vec::new() }
    }
}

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
        Node::Op(Op::Join(kind, _)) => *kind,
        Node::Lookup(lookup) => lookup.kind,
        _ => return None,
    };
    let left = plan.inputs.first().filter(|_| kind != JoinKind::Full);
    let right = plan.inputs.last().filter(|_| kind == JoinKind::Inner);
    left.into_iter().chain(right).find_map(|input| source_of(input, col))
}

/// The integer column that a key is, perhaps as an integer of another size.
fn integer_column(key: &Expr) -> Option<Col> {
    match (&key.kind, key.args.as_slice()) {
        _ if !key.ty.is_integer() => None,
        (Kind::Cast { .. }, [value]) => integer_column(value),
        _ => key.as_column(),
    }
}

impl Lowerer<'_, '_> {
    /// DataFusion builds its hash table of the left input. So the sides change places, unless the
    /// left one is known to be much smaller.
    pub(super) fn join(
        &mut self,
        plan: &Plan,
        kind: JoinKind,
        on: &[Expr],
    ) -> SqlResult<LogicalPlanBuilder> {
        let Some(Plan { node: Node::Hashed { keys, .. }, inputs, .. }) = plan.inputs.last() else {
            return Err(SqlError::internal("a join without a hash table"));
        };
        let mut sides = [Side::of(&inputs[0]), Side::of(&plan.inputs[0])];
        for pair @ [inner, outer] in keys {
            let values = self.exprs().keys(&self.bound(inner)?, &self.bound(outer)?)?;
            for ((side, key), value) in sides.iter_mut().zip(pair).zip(values) {
                let name = self.new_name();
                side.keys.push(key);
                side.names.push(Column::new_unqualified(&name));
                side.values.push(value.alias(name));
            }
        }
        let mut kind = match kind {
            JoinKind::Inner => JoinType::Inner,
            JoinKind::Left => JoinType::Right,
            JoinKind::Full => JoinType::Full,
            JoinKind::Semi => JoinType::RightSemi,
            JoinKind::Anti => JoinType::RightAnti,
        };
        let [right, left] = sides.each_ref().map(|side| side.plan);
        if left.is_known && right.is_known && left.rows * 2.0 < right.rows {
            sides.reverse();
            kind = kind.swap();
        }
        let [built, probing] = sides;
        let left = extended(self.plan(built.plan, None)?, built.values.clone())?;
        let outer_filters = self.key_filters.len();
        if !matches!(kind, JoinType::Right | JoinType::RightAnti | JoinType::Full) {
            self.add_key_filters(&built, &probing);
        }
        let right = extended(self.plan(probing.plan, None)?, probing.values)?.build().or_sql()?;
        self.key_filters.truncate(outer_filters);
        let filter = (!on.is_empty())
            .then(|| self.exprs().value(&self.bound(&Expr::all(on.to_vec()))?, PgType::Bool));
        left.join(right, kind, (built.names, probing.names), filter.transpose()?).or_sql()
    }

    /// For a join that returns no probing row without a partner.
    fn add_key_filters(&mut self, built: &Side<'_>, probing: &Side<'_>) {
        for ((key, name), probe) in built.keys.iter().zip(&built.names).zip(&probing.keys) {
            if let Some(col) = integer_column(probe)
                && key.ty.is_integer()
                && let Some(scan) = source_of(probing.plan, col)
            {
                let filter = SharedFilter::default();
                self.build_keys.0.insert(name.name.clone(), Arc::clone(&filter));
                self.key_filters.push((Arc::clone(scan), col, filter));
            }
        }
    }
}
