//! Prepared statements.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quorate_planner::catalog::names::Path;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::SqlError;
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::plan::{OutColumn, Prepared, Settings};
use quorate_planner::types::array::element_of;
use quorate_planner::types::{PgType, RowType};

use crate::executor::transaction::tokens;

/// A plan with the catalog and the settings it was built for.
pub(crate) struct Planned {
    pub(crate) plan: Arc<Prepared>,
    /// Weak, so that an unused statement does not keep an old catalog alive.
    pub(crate) catalog: Weak<CatalogSnapshot>,
    /// The settings that affect planning.
    pub(crate) settings: Settings,
    /// The parameters have their described types, although the text alone now implies others.
    pub(crate) is_retyped: bool,
    /// The plan has passed the checks that depend only on this catalog and these settings.
    pub(crate) has_passed: bool,
}

impl Planned {
    /// Whether the plan is the one for a catalog and some settings.
    pub(crate) fn holds(&self, catalog: &Arc<CatalogSnapshot>, settings: &Settings) -> bool {
        self.catalog.as_ptr() == Arc::as_ptr(catalog)
            && self.settings == *settings
            && self.plan.is_current()
    }
}

/// What a command with names was prepared from. It is prepared again if the catalog, the search
/// path or the meaning of `'now'` has changed.
#[derive(Clone)]
pub(crate) struct Settled {
    /// The statement as the client wrote it.
    pub(crate) written: Statement,
    pub(crate) catalog: Weak<CatalogSnapshot>,
    pub(crate) path: Path,
    /// The objects that a schema change has looked up.
    pub(crate) objects: Vec<ObjectId>,
    /// The time that a schema change has taken for `'now'`, if it may have such a literal.
    pub(crate) now_us: Option<i64>,
}

/// Whether two definitions of a type differ at most in names and labels.
fn has_same_values(a: PgType, b: PgType) -> bool {
    match (RowType::within(a), RowType::within(b)) {
        _ if a == b => true,
        _ if a.oid() != b.oid() => false,
        (Some(old), Some(new)) => {
            old.types().len() == new.types().len()
                && old.types().zip(new.types()).all(|(old, new)| has_same_values(old, new))
        }
        _ => matches!(element_of(a).unwrap_or(a), PgType::Enum(_)),
    }
}

/// A statement that can be run repeatedly.
pub struct PreparedStatement {
    pub(crate) statement: Statement,
    pub(crate) param_types: Vec<Option<PgType>>,
    pub(crate) plan: Option<Arc<Prepared>>,
    /// The plan of the last run. `plan` remains the one that was described to the client.
    pub(crate) latest: Arc<Mutex<Option<Planned>>>,
    pub(crate) columns: Option<Arc<[OutColumn]>>,
    /// The query of a `DECLARE`.
    pub(crate) query: Option<Arc<PreparedStatement>>,
    /// The arguments of an `EXECUTE`, as SQL.
    pub(crate) args: Option<Arc<[String]>>,
    /// The types that a `PREPARE` has declared, as SQL. They may be domains.
    pub(crate) declared: Vec<String>,
    pub(crate) settled: Option<Box<Settled>>,
}

impl PreparedStatement {
    /// Returns a copy that runs with the arguments of an `EXECUTE`.
    ///
    /// # Errors
    /// `42601` for a wrong number of arguments.
    pub fn with_arguments(
        &self,
        execute: &Statement,
        args: &[String],
    ) -> Result<Arc<Self>, SqlError> {
        let wanted = self.param_types().len();
        if wanted != args.len() {
            let StatementKind::Execute { name, .. } = &execute.kind else {
                return Err(SqlError::internal("no EXECUTE"));
            };
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            return Err(SqlError::syntax(message)
                .with_detail(format!("Expected {wanted} parameters but got {}.", args.len())));
        }
        Ok(Arc::new(Self {
            statement: self.statement.clone(),
            param_types: self.param_types.clone(),
            plan: self.plan.clone(),
            latest: self.latest.clone(),
            columns: self.columns.clone(),
            query: None,
            args: Some(args.into()),
            declared: self.declared.clone(),
            settled: self.settled.clone(),
        }))
    }

    /// Types of the client's parameters; an `EXECUTE` has none.
    pub fn parameters(&self) -> &[PgType] {
        if let Some(query) = &self.query {
            return query.parameters();
        }
        match (&self.args, &self.statement.kind) {
            (Some(_), _) => &[],
            (None, StatementKind::TxnStatus(txn_status)) => tokens::parameters(txn_status),
            (None, _) => self.param_types(),
        }
    }

    /// The oids of the parameters' types. `has_domains` chooses domains over their base types.
    pub fn parameter_oids(&self, has_domains: bool) -> Vec<u32> {
        let plan = self.query.as_deref().unwrap_or(self).plan.as_ref().filter(|_| has_domains);
        let oid = |(place, ty): (usize, &PgType)| {
            plan.and_then(|plan| plan.param_domains.get(&place).copied()).unwrap_or(ty.oid())
        };
        self.parameters().iter().enumerate().map(oid).collect()
    }

    /// The length of the statement's text in bytes.
    pub fn text_len(&self) -> usize {
        self.statement.text.len()
    }

    /// The kind of statement.
    pub fn kind(&self) -> &StatementKind {
        &self.statement.kind
    }

    pub(crate) fn param_types(&self) -> &[PgType] {
        self.plan.as_ref().map_or(&[][..], |plan| &plan.param_types)
    }

    /// Whether a plan's parameters have the described types, in whichever definition.
    pub(crate) fn has_types_of(&self, plan: &Prepared) -> bool {
        self.param_types().iter().zip(&plan.param_types).all(|(described, planned)| {
            let is_of_a_user = element_of(*described).unwrap_or(*described).is_of_a_user();
            described.uncollated() == planned.uncollated()
                || is_of_a_user && described.oid() == planned.oid()
        })
    }

    /// Whether a plan can read the values of a `Bind`, whose rows have the described fields.
    pub(crate) fn has_fields_of(&self, plan: &Prepared) -> bool {
        self.param_types().iter().zip(&plan.param_types).all(|(described, planned)| {
            RowType::within(*described).is_none() || has_same_values(*described, *planned)
        })
    }

    /// Result columns; `None` if there is no result.
    pub fn columns(&self) -> Option<&[OutColumn]> {
        self.columns.as_deref()
    }

    /// Whether the statement can decide the outcome of a transaction, and so must not be
    /// interrupted.
    pub fn decides_transaction(&self) -> bool {
        if let StatementKind::Set(name, ..) = &self.statement.kind {
            // Setting a token may wait for another transaction that holds it.
            return !name.eq_ignore_ascii_case(tokens::TOKEN_SETTING);
        }
        if let StatementKind::Ddl(op) = &self.statement.kind {
            return op.fills().is_none();
        }
        !matches!(
            self.statement.kind,
            StatementKind::Plan
                | StatementKind::Empty
                | StatementKind::Show(_)
                | StatementKind::TxnStatus(_)
                | StatementKind::Backup(_)
                | StatementKind::Schedule(_)
                | StatementKind::Subscription(_)
                | StatementKind::Do(..)
                | StatementKind::Cluster(_)
                | StatementKind::Copy(_)
                | StatementKind::Declare(_)
                | StatementKind::Fetch(_)
                | StatementKind::LockTable(_)
                | StatementKind::Maintenance(_)
        )
    }
}
