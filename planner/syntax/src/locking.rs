//! What a locking clause (`FOR UPDATE` and related clauses) asks for.

use std::ops::ControlFlow;

use sqlparser::ast;

use crate::names::folded;
use crate::walk;

/// Isolation levels of the SQL standard. `READ UNCOMMITTED` is `READ COMMITTED`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum IsolationLevel {
    /// A new snapshot for every statement.
    ReadCommitted,
    /// One snapshot.
    RepeatableRead,
    /// Transactions behave as if they ran one after another.
    Serializable,
}

/// The four row locks of Postgres, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum LockStrength {
    /// `FOR KEY SHARE`
    KeyShare,
    /// `FOR SHARE`
    Share,
    /// `FOR NO KEY UPDATE`
    NoKeyUpdate,
    /// `FOR UPDATE`
    Update,
}

impl LockStrength {
    /// The clause that asks for it: `FOR UPDATE`.
    pub fn clause(self) -> &'static str {
        match self {
            Self::KeyShare => "FOR KEY SHARE",
            Self::Share => "FOR SHARE",
            Self::NoKeyUpdate => "FOR NO KEY UPDATE",
            Self::Update => "FOR UPDATE",
        }
    }
}

/// What to do about rows that others have locked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum LockWait {
    /// Wait for the locks.
    #[default]
    Block,
    /// `NOWAIT`: an error.
    NoWait,
    /// `SKIP LOCKED`: skip the locked rows.
    SkipLocked,
}

/// One locking clause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clause {
    /// `OF` this table or alias; without it, all tables.
    pub table: Option<String>,
    /// How strong the lock is.
    pub strength: LockStrength,
    /// What to do about rows that others hold.
    pub wait: LockWait,
}

const STRENGTHS: [LockStrength; 4] =
    [LockStrength::KeyShare, LockStrength::Share, LockStrength::NoKeyUpdate, LockStrength::Update];

impl Clause {
    /// Reads a clause of a tree that [`crate::tree::statement`] has made.
    pub fn of(clause: &ast::LockClause) -> Self {
        let mut parts =
            clause.of.iter().flat_map(|name| &name.0).filter_map(|part| part.as_ident());
        let mark = parts.next().map(|ident| ident.value.as_str());
        let strength = STRENGTHS.into_iter().find(|strength| Some(strength.clause()) == mark);
        let wait = match clause.nonblock {
            None => LockWait::Block,
            Some(ast::NonBlock::Nowait) => LockWait::NoWait,
            Some(ast::NonBlock::SkipLocked) => LockWait::SkipLocked,
        };
        Self {
            table: parts.next_back().map(folded),
            strength: strength.unwrap_or(LockStrength::Update),
            wait,
        }
    }
}

/// sqlparser knows two of the four strengths, so each clause's strength is put before its table.
/// `strengths` are in the order of the text.
pub(crate) fn mark(statement: &mut ast::Statement, strengths: Vec<LockStrength>) {
    struct Mark(std::vec::IntoIter<LockStrength>);
    impl ast::VisitorMut for Mark {
        type Break = ();

        fn post_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
            for (clause, strength) in query.locks.iter_mut().zip(&mut self.0) {
                let name = clause.of.get_or_insert(ast::ObjectName(Vec::new()));
                name.0
                    .insert(0, ast::ObjectNamePart::Identifier(ast::Ident::new(strength.clause())));
            }
            ControlFlow::Continue(())
        }
    }
    if !strengths.is_empty() {
        let _ = walk::visit_mut(statement, &mut Mark(strengths.into_iter()));
    }
}
