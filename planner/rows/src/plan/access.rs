//! The cheapest way to read a table: through one of its ordered indexes, or by a search in others.

use std::sync::Arc;

use quorate_bind::tree::{Cols, Expr, Op, Table};
use quorate_catalog::indexes::vectors::VectorIndex;
use quorate_catalog::{CatalogSnapshot, IndexDef, IndexId};

use super::cost::{BATCH, CALL, Cost, ENTRY, GET, SEEK, WORK, Want};
use super::estimate::{Estimator, UNKNOWN_ROWS};
use super::ordering::Reading;
use super::paths::{Finder, Path};
use super::reports::{LONG_SCAN_ROWS, LOOKUP_WEIGHT};
use super::restrictions::Restriction;
use super::{Access, Equal, Keys, Node, Plan, Scan};

/// The rows that reading a whole table is taken to cost at least. A table may have grown, and a
/// transaction that has read all of it conflicts with every writer.
const WHOLE_ROWS_MIN: f64 = 200.0;

/// The rows that pass a filter are rarely spread evenly over an index.
const UNEVEN: f64 = 2.0;

/// What the choice of a scan depends on beside the table and its conditions.
pub(super) struct Setting<'a, 'e> {
    pub estimator: &'e Estimator<'a>,
    pub catalog: &'e CatalogSnapshot,
    /// The columns that anything reads but the filters of their own tables.
    pub read: &'e Cols,
    pub want: &'e Want,
}

struct Chooser<'a, 'e> {
    finder: Finder<'a, 'e>,
    setting: Setting<'a, 'e>,
    /// The rows of the table, and the calls that reading all of them takes.
    size: (f64, f64),
}

/// The cheapest scan of a table.
pub(super) fn best_scan(table: &Table, conditions: &[Expr], setting: Setting<'_, '_>) -> Plan {
    let (estimator, known) = (setting.estimator, setting.estimator.table(table));
    let size = known.map_or((UNKNOWN_ROWS, 1.0), |statistics| (statistics.rows, statistics.calls));
    let chooser = Chooser { finder: Finder::new(table, conditions, estimator), setting, size };
    let mut best = chooser.single_row().unwrap_or_else(|| {
        let rows = (size.0 * estimator.share(conditions, &chooser.finder.defined)).max(1.0);
        let ordered = table.def.indexes.iter().flat_map(|index| chooser.through(index, rows));
        let nearest = table.def.vector_indexes().filter_map(|index| chooser.nearest(index, rows));
        let plans = ordered.chain(chooser.searching(rows)).chain(nearest);
        let priced = plans.map(|plan| (chooser.price(&plan), plan));
        priced.min_by(|a, b| a.0.total_cmp(&b.0)).expect("the primary key can always be read").1
    });
    if let (Node::Scan(scan), Some(_)) = (&mut best.node, &table.def.partition_of) {
        Arc::make_mut(scan).pruning = chooser.finder.pruning(chooser.setting.catalog);
    }
    best.is_known = known.is_some();
    if !matches!(&best.node, Node::Scan(scan) if scan.nearest.is_some()) {
        return best;
    }
    // The sort and its scan run as one operator.
    let sort = Node::Op(Op::Sort(chooser.setting.want.order[..1].to_vec()));
    Plan { node: sort, inputs: vec![best.clone()], is_sorted: true, ..best }
}

impl<'e> Chooser<'_, 'e> {
    fn price(&self, plan: &Plan) -> f64 {
        let is_filtered = matches!(&plan.node, Node::Scan(scan) if !scan.filter.is_empty());
        let want = self.setting.want;
        let want = if is_filtered { &want.before(1.0 / UNEVEN) } else { want };
        self.setting.estimator.price(plan.estimates(), want)
    }

    /// `WHERE CURRENT OF` and conditions on `ctid` name the stored keys themselves.
    fn by_stored_key(&self) -> Option<Path<'e>> {
        let key = self.finder.table.key?;
        let mut on_key =
            self.finder.conditions.iter().filter(|parsed| parsed.1.as_column() == Some(key));
        on_key.find_map(|(condition, _, restriction)| {
            let (values, pieces) = match restriction {
                Restriction::Values(values) => (*values, values.len() as f64),
                Restriction::Elements(array) => (std::slice::from_ref(*array), BATCH),
                _ => return None,
            };
            let keys =
                |value: &Expr| Keys { equal: vec![Equal::Key(value.clone())], ..Keys::default() };
            let keys = values.iter().map(keys).collect();
            Some(Path { keys, used: vec![(*condition, true)], share: 0.0, pieces })
        })
    }

    /// The scan for conditions that name one row, or stored keys. Nothing is cheaper, whatever the
    /// values are.
    fn single_row(&self) -> Option<Plan> {
        let (finder, def) = (&self.finder, &self.finder.table.def);
        let is_key =
            |index: &&IndexDef| index.id == IndexId::PRIMARY || index.unique && index.is_complete();
        let by_key = |index: &'e IndexDef| {
            let path = finder.plain_path(&finder.columns(index), &finder.conditions);
            let is_single = path.names_rows(index.columns.len())
                && path.keys[0].equal.iter().all(Equal::is_single);
            is_single.then_some((index, Path { share: 0.0, ..path }))
        };
        let stored = self.by_stored_key().map(|path| (def.primary(), path));
        let (index, path) =
            stored.or_else(|| def.indexes.iter().filter(is_key).find_map(by_key))?;
        let is_several = path.keys.len() > 1 || !path.keys[0].equal.iter().all(Equal::is_single);
        let rows = if is_several { path.pieces } else { 1.0 };
        let plan = self.plan(index, &[], (path, true), rows);
        Some(Plan { ordered: if is_several { 0 } else { usize::MAX }, ..plan })
    }

    /// The scans through an ordered index that are of any use.
    fn through(&self, index: &IndexDef, rows: f64) -> Vec<Plan> {
        let (finder, is_primary) = (&self.finder, index.id == IndexId::PRIMARY);
        let usable = index.inverted.is_none().then(|| finder.predicate(index, &finder.conditions));
        let Some(predicate) = usable.flatten() else { return Vec::new() };
        let plan = |path: Path<'e>| {
            let is_points = (is_primary || index.unique) && path.names_rows(index.columns.len());
            let narrows = is_primary || !path.used.is_empty() || !predicate.is_empty();
            let plan = (narrows || !self.setting.want.order.is_empty())
                .then(|| self.plan(index, &predicate, (path, is_points), rows));
            plan.filter(|plan| narrows || plan.ordered > 0)
        };
        let paths = finder.paths(&finder.columns(index), &finder.conditions);
        let least_share = paths.iter().map(|path| path.share).fold(1.0, f64::min);
        let with_skipped = |path: Path<'e>| {
            // The rows that other keys of this index leave out are adjacent, and may come first.
            let skipped = self.size.0 * (path.share - least_share) / 2.0;
            let plan = plan(path)?;
            let cost = if plan.ordered > 0 { plan.cost.starting_later(skipped) } else { plan.cost };
            Some(Plan { cost, ..plan })
        };
        paths.into_iter().filter_map(with_skipped).collect()
    }

    /// A scan with its filter. Its order is yet to be chosen.
    fn scan(&self, access: Access, filter: Vec<Expr>) -> Scan {
        let (search, mixed, pruning, ahead, reverse) = Default::default();
        let (table, first_rows) = (self.finder.table.clone(), Scan::FIRST_ROWS_MAX);
        let scan = Scan {
            table,
            access,
            search,
            nearest: None,
            filter,
            reverse,
            mixed,
            is_merged: false,
            is_covering: true,
            pruning,
            first_rows,
            ahead,
        };
        Scan { is_covering: scan.covers(self.setting.read), ..scan }
    }

    /// Sets how a scan reads its index. Returns the keys of the wanted order that its rows then
    /// have, and the seeks for each span.
    fn choose_order(&self, index: &IndexDef, scan: &mut Scan) -> (usize, f64) {
        let (def, want, access) = (&self.finder.table.def, self.setting.want, &scan.access);
        let buckets = access.unordered_buckets(def);
        // Without a limit, a sort is cheaper than a merge of the buckets.
        let order = if buckets.is_some() && want.rows.is_none() { &[] } else { &want.order[..] };
        let is_one_bucket = |(_, place)| (0..=place).all(|place| access.is_fixed(place));
        let may_mix = !access.is_points && def.group_of(index.id).is_none_or(is_one_bucket);
        let Reading { ordered, reverse, mixed } =
            self.finder.reading(index, access, order, may_mix);
        (scan.reverse, scan.mixed, scan.is_merged) =
            (reverse, mixed, buckets.is_some() && ordered > 0);
        (ordered, buckets.map_or(1.0, f64::from))
    }

    fn plan(
        &self,
        index: &IndexDef,
        predicate: &[Expr],
        (path, is_points): (Path<'e>, bool),
        rows: f64,
    ) -> Plan {
        let (finder, Setting { estimator, want, .. }) = (&self.finder, &self.setting);
        let is_given = |expr: &Expr| {
            !predicate.is_empty()
                && !expr.is_volatile()
                && estimator.asker.is_implied(expr, predicate)
        };
        let filter = finder
            .conditions
            .iter()
            .map(|parsed| parsed.0)
            .filter(|expr| !path.answers(expr) && !is_given(expr));
        let filter = filter.cloned().collect();
        let mut scan = self.scan(Access { index: index.id, keys: path.keys, is_points }, filter);
        let (ordered, buckets) = self.choose_order(index, &mut scan);
        let share = path.share * estimator.share(predicate, &finder.defined);
        // A longer prefix wins over a shorter one even where both seem to find a single row.
        let read = match scan.access.is_selective() || !predicate.is_empty() {
            _ if is_points => path.pieces.max(1.0),
            true => 1.0 + self.size.0 * share,
            false => self.size.0.max(WHOLE_ROWS_MIN),
        };
        let rows = rows.min(read);
        if let Some(wanted) = want.rows.filter(|_| ordered >= want.order.len()) {
            // A power of four does not change with each sample.
            let rounded = |rows: f64| 4_f64.powf(rows.log(4.0).ceil());
            let first = if scan.filter.is_empty() {
                wanted
            } else {
                rounded(UNEVEN * wanted * read / rows)
            };
            scan.first_rows = (first.ceil() as u64).clamp(1, Scan::FIRST_ROWS_MAX);
        }
        let each = match index.id {
            _ if is_points => GET,
            IndexId::PRIMARY => 1.0,
            _ => ENTRY,
        };
        let each =
            each + f64::from(!scan.is_covering) * GET + f64::from(!scan.filter.is_empty()) * WORK;
        let rounds = 1.0 + f64::from(!scan.is_covering) + f64::from(scan.mixed.is_some());
        let seeks = if is_points { 0.0 } else { path.pieces * buckets * SEEK };
        let cost = self.calls(&scan, rounds)
            + Cost::first(seeks)
            + Cost::spread(read * each + CALL * self.size.1 * share);
        let is_long = !scan.access.is_selective() || read >= LONG_SCAN_ROWS;
        let cost = if is_long && scan.reads_rows() { cost } else { self.of_lookups(cost) };
        Plan { ordered, cost, ..Plan::new(Node::Scan(Arc::new(scan)), Vec::new(), rows, 0.0) }
    }

    /// The cost of reading rows in another way than by a long scan.
    fn of_lookups(&self, cost: Cost) -> Cost {
        if self.setting.estimator.is_report { cost.times(LOOKUP_WEIGHT) } else { cost }
    }

    /// The cost of so many rounds of calls. Runs for many outer rows share them.
    fn calls(&self, scan: &Scan, rounds: f64) -> Cost {
        let is_batched = self.setting.estimator.loops > 1.0
            && scan.is_plain()
            && scan.exprs()[0].iter().any(|expr| !expr.columns().is_empty());
        match is_batched {
            true => Cost { once: rounds * CALL, ..Cost::first(rounds * CALL / BATCH) },
            false => Cost::first(rounds * CALL),
        }
    }

    /// The scan that reads the candidates of a vector index, and tests all conditions.
    fn nearest(&self, index: VectorIndex<'_>, rows: f64) -> Option<Plan> {
        let (nearest, cost) = self.finder.nearest(index, self.setting.want, (self.size.0, rows))?;
        let scan = Scan { nearest: Some(Box::new(nearest)), ..self.filtering_scan() };
        let plan = Plan::new(Node::Scan(Arc::new(scan)), Vec::new(), rows, 0.0);
        Some(Plan { ordered: 1, cost, ..plan })
    }

    /// A scan of all rows that tests all conditions.
    fn filtering_scan(&self) -> Scan {
        let access =
            Access { index: IndexId::PRIMARY, keys: vec![Keys::default()], is_points: false };
        self.scan(access, self.finder.conditions.iter().map(|parsed| parsed.0.clone()).collect())
    }

    fn searching(&self, rows: f64) -> Option<Plan> {
        let (finder, found) = (&self.finder, self.finder.search()?);
        let mut scan = self.filtering_scan();
        let def = &finder.table.def;
        let order = if def.sharding.is_some() { &[] } else { &self.setting.want.order[..] };
        let Reading { ordered, reverse, .. } =
            finder.reading(def.primary(), &scan.access, order, false);
        let read = found.rows.max(rows);
        let cost = Cost::first(2.0 * CALL + found.cost) + Cost::spread(read * (GET + WORK));
        let cost = self.of_lookups(cost);
        (scan.search, scan.reverse) = (Some(found), reverse);
        Some(Plan { ordered, cost, ..Plan::new(Node::Scan(Arc::new(scan)), Vec::new(), rows, 0.0) })
    }
}
