//! A subtree of a plan as the batch engine runs it: with constants instead of parameters, and with
//! plain columns as the keys and arguments of joins, sorts and aggregates.

use datafusion::common::JoinType;
use quorate_bind::tree::{Col, Expr};
use quorate_types::PgType;
use quorate_types::order::Direction;
use serde::{Deserialize, Serialize};

use crate::aggregates::Call;
use crate::formula::Yield;
use crate::scan::TableScan;

/// Groups that are so few that one thread merges them.
pub const FEW_GROUPS: f64 = 2_000.0;
/// The rows for each group from which on partial aggregates are worth their states.
const ROWS_PER_GROUP_MIN: f64 = 16.0;

/// The columns of some rows, in their order.
pub type Columns = Vec<(Col, PgType)>;

/// An operator with its inputs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Step {
    pub work: Work,
    pub inputs: Vec<Step>,
    /// Only a filter, a computation and a join can drop columns.
    pub columns: Columns,
    /// The estimated number of rows, if statistics stand behind it.
    pub rows: Option<f64>,
}

/// An operator.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Work {
    Scan(Box<TableScan>),
    /// The rows of the feed with this number.
    Feed(usize),
    Filter(Expr),
    /// Further columns, which hide those of the input with the same number.
    Compute(Vec<(Col, Expr, Yield)>),
    Sort(Order),
    /// The rows of all inputs, which have the step's columns.
    Append,
    /// The step's columns are those of the groups, and then those of the calls.
    Aggregate(Aggregation),
    /// The first input goes into the hash table.
    Join(Join),
    /// Adds the rows to the counter with this number.
    Count(usize),
    /// One sorted partition of several.
    Merge(Order),
    /// The rows of another stage, which has so many tasks.
    Exchange(Exchange, usize),
}

/// Which tasks get the rows of a stage.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Exchange {
    /// One task gets all, in a partition for each sender.
    Gather,
    /// Each task gets all.
    Broadcast,
    /// Rows with equal keys go to one partition of one task.
    Shuffle(Vec<Col>),
}

/// The order of a sort.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Order {
    pub keys: Vec<(Col, Direction)>,
    /// Only so many rows are read.
    pub limit: Option<usize>,
}

/// Groups and their aggregates.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Aggregation {
    pub groups: Vec<Col>,
    /// Each call with its arguments.
    pub calls: Vec<(Call, Vec<Col>)>,
    pub phase: Phase,
}

/// Which rows an aggregation has, and what it returns for them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The results, for rows in any partitions.
    Whole,
    /// The states, for the rows of each partition.
    Partial,
    /// The results, for groups that each lie in one partition.
    Partitioned,
}

/// A hash join.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Join {
    #[serde(with = "join_type")]
    pub kind: JoinType,
    /// Each key of the hash table, with the column that must equal it.
    pub keys: Vec<[Col; 2]>,
    pub condition: Option<Expr>,
    /// The keys of the hash table that filter scans, each with the number of its filter.
    pub key_filters: Vec<(Col, usize)>,
}

mod join_type {
    use datafusion::common::JoinType;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(kind: &JoinType, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(kind)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<JoinType, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

impl Step {
    /// A step without inputs.
    pub fn leaf(work: Work, columns: Columns) -> Self {
        Self { work, inputs: Vec::new(), columns, rows: None }
    }

    /// A step above this one, with the same columns.
    pub fn then(self, work: Work) -> Self {
        Self { work, columns: self.columns.clone(), rows: self.rows, inputs: vec![self] }
    }

    /// The same step above other inputs.
    pub fn with_inputs(&self, inputs: Vec<Self>) -> Self {
        Self { work: self.work.clone(), inputs, columns: self.columns.clone(), rows: self.rows }
    }

    /// This step and all below it.
    pub fn all(&self) -> impl Iterator<Item = &Self> {
        let mut pending = vec![self];
        std::iter::from_fn(move || pending.pop().inspect(|step| pending.extend(&step.inputs)))
    }

    /// The scans among those.
    pub fn scans(&self) -> impl Iterator<Item = &TableScan> {
        self.all()
            .filter_map(|step| if let Work::Scan(scan) = &step.work { Some(&**scan) } else { None })
    }

    /// The rows with only these columns.
    pub fn keeping(self, columns: Columns) -> Self {
        match self.work {
            _ if self.columns == columns => self,
            Work::Filter(_) | Work::Compute(_) | Work::Join(_) => Self { columns, ..self },
            _ => Self { columns, ..self.then(Work::Compute(Vec::new())) },
        }
    }

    /// An aggregation as a partial one and, above it, one that merges the states. `None` if that
    /// is not possible, or would hardly reduce the rows.
    pub fn in_two_phases(&self) -> Option<Self> {
        let Work::Aggregate(Aggregation { groups, calls, .. }) = &self.work else { return None };
        if let (Some(count), Some(rows)) = (self.rows, self.inputs[0].rows)
            && count > FEW_GROUPS
            && count * ROWS_PER_GROUP_MIN > rows
        {
            return None;
        }
        let mut columns = self.columns[..groups.len()].to_vec();
        let mut numbers = (0..=u32::MAX).rev().map(Col);
        let mut merging = Vec::new();
        for (call, _) in calls {
            let states = Vec::from_iter(call.state_types().into_iter().zip(numbers.by_ref()));
            merging.push((call.merging()?, states.iter().map(|(_, col)| *col).collect()));
            columns.extend(states.into_iter().map(|(ty, col)| (col, ty)));
        }
        let work =
            |calls, phase| Work::Aggregate(Aggregation { groups: groups.clone(), calls, phase });
        let partial = Self {
            work: work(calls.clone(), Phase::Partial),
            inputs: self.inputs.clone(),
            columns,
            rows: self.rows,
        };
        Some(Self { columns: self.columns.clone(), ..partial.then(work(merging, Phase::Whole)) })
    }

    /// Whether an aggregation is known to have few groups.
    pub fn has_few_groups(&self) -> bool {
        matches!(&self.work, Work::Aggregate(aggregation) if aggregation.groups.is_empty())
            || self.rows.is_some_and(|rows| rows <= FEW_GROUPS)
    }
}

/// The place of a column.
pub fn place_of(columns: &[(Col, PgType)], col: Col) -> Option<usize> {
    columns.iter().position(|(known, _)| *known == col)
}
