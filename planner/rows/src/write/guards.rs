//! Tests the rows of a command against policies and the conditions of views.

use quorate_bind::tree::{Guard, Guarded, Modify, Rule};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::Frame;
use crate::eval::Test;
use crate::ops::{Builder, Reset};

/// The compiled guards of a command, each with its error.
pub(super) struct Guards(Vec<(Guarded, Test, SqlError)>);

fn violation(Guard { row, rule, .. }: &Guard, modify: &Modify) -> SqlError {
    let name = match rule {
        Rule::Policy(name) => name,
        Rule::View(view) => {
            let message = match row {
                Guarded::Conflicting => {
                    format!("conflicting row is not visible through view \"{view}\"")
                }
                _ => format!("new row violates check option for view \"{view}\""),
            };
            return SqlError::new(SqlState::WITH_CHECK_OPTION_VIOLATION, message);
        }
    };
    let name = name.as_ref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
    let (subject, clause) = match row {
        Guarded::Proposed | Guarded::Changed => ("new", ""),
        _ if modify.conflict.is_some() => ("new", " (USING expression)"),
        _ => ("target", " (USING expression)"),
    };
    let table = modify.table.name.local();
    let message = format!(
        "{subject} row violates row-level security policy{name}{clause} for table \"{table}\""
    );
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

impl Guards {
    pub fn new(builder: &mut Builder<'_>, modify: &Modify) -> SqlResult<Self> {
        let open = modify
            .guards
            .iter()
            .filter(|guard| guard.condition.as_const() != Some(&Datum::Bool(true)));
        let compile = |guard: &Guard| {
            let test = builder.test(std::slice::from_ref(&guard.condition))?;
            Ok((guard.row, test, violation(guard, modify)))
        };
        open.map(compile).collect::<SqlResult<_>>().map(Self)
    }

    pub fn has(&self, row: Guarded) -> bool {
        self.0.iter().any(|(guarded, ..)| *guarded == row)
    }

    /// Tests a row that is in its slots.
    pub async fn check(&mut self, row: Guarded, frame: &mut Frame) -> SqlResult<()> {
        for (_, test, error) in self.0.iter_mut().filter(|(guarded, ..)| *guarded == row) {
            if !test.run(frame).await? {
                return Err(error.clone());
            }
        }
        Ok(())
    }

    pub fn release(&mut self) {
        self.0.iter_mut().for_each(|(_, test, _)| test.reset(Reset::Release));
    }
}
