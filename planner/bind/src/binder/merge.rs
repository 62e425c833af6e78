//! `MERGE`: an outer join of the source with the table, and an action for each `WHEN`.

use quorate_catalog::TableDef;
use quorate_catalog::roles::Rights;
use quorate_catalog::triggers::TriggerEvent;
use quorate_syntax::spelling::{NOTHING, Overriding};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, MergeAction, MergeClauseKind};

use super::Binder;
use super::expr::name_parts;
use super::insert::Targets;
use super::items::{Item, Place, check_names};
use super::modify::Writing;
use super::relations::Relation;
use super::views::{Target, refuse_view};
use crate::tree::{Action, Command, Effect, Expr, JoinKind, Modify};

/// Whether an action is the spelling of `DO NOTHING`.
fn does_nothing(action: &MergeAction) -> bool {
    let is_mark = |name: &ast::ObjectName| name_parts(name) == [NOTHING];
    match action {
        MergeAction::Insert(insert) => insert.columns.iter().any(is_mark),
        MergeAction::Update(update) => {
            let mut targets = update.assignments.iter().map(|assignment| &assignment.target);
            targets.any(|to| matches!(to, ast::AssignmentTarget::ColumnName(name) if is_mark(name)))
        }
        MergeAction::Delete { delete_token: _ } => false,
    }
}

impl Binder<'_> {
    pub(super) fn merge(&mut self, merge: &ast::Merge) -> SqlResult<(Target, Writing)> {
        #[rustfmt::skip]
        let ast::Merge {
            table, source, on, clauses, output, merge_token: _, optimizer_hints: _, into: _,
        } = merge;
        let returned = match output {
            None => None,
            Some(ast::OutputClause::Returning { select_items, returning_token: _ }) => {
                Some(&select_items[..])
            }
            Some(_) => return Err(SqlError::syntax("syntax error at or near \"OUTPUT\"")),
        };
        let name = crate::places::table_name(table).map(name_parts).unwrap_or_default();
        if let Ok(Relation::View(view)) = self.find_relation(&name) {
            refuse_view(&view.as_table(), "MERGE")?;
        }
        let (written, target) = self.open_target(table, TriggerEvent::Update)?;
        let (source, sources) = self.factor(source)?;
        let targets = vec![target.item];
        check_names(&targets, &sources)?;
        let both = [&targets[..], &sources].concat();
        self.level().items.clone_from(&both);
        let on = self
            .in_place(Place::plain("JOIN conditions"), |binder| binder.condition(on, "JOIN/ON"))?;
        let presence = self.new_column("presence", PgType::Bool);
        let has_source = self.column(presence).is_null().negated();
        let has_target = self.column(target.key).is_null().negated();
        let mut actions = Vec::new();
        let mut closed = Vec::new();
        let mut keeps = (false, false);
        for ast::MergeClause { clause_kind, predicate, action, when_token: _ } in clauses {
            let (items, case): (&[Item], _) = match clause_kind {
                MergeClauseKind::Matched => {
                    (&both, Expr::all(vec![has_source.clone(), has_target.clone()]))
                }
                MergeClauseKind::NotMatchedBySource => {
                    keeps.1 = true;
                    (&targets, has_source.clone().negated())
                }
                MergeClauseKind::NotMatched | MergeClauseKind::NotMatchedByTarget => {
                    keeps.0 = true;
                    (&sources, has_target.clone().negated())
                }
            };
            if closed.contains(&case) {
                return Err(SqlError::syntax(
                    "unreachable WHEN clause specified after unconditional WHEN clause",
                ));
            }
            closed.extend(predicate.is_none().then(|| case.clone()));
            self.level().items = items.to_vec();
            actions.push(self.merge_action(&written.def, (predicate.as_ref(), action), case)?);
        }
        let source = source.compute(vec![(presence, Expr::boolean(true))]);
        let on = on.conjuncts();
        let source = match keeps {
            (false, false) => source.join(JoinKind::Inner, target.rel, on),
            (true, false) => source.join(JoinKind::Left, target.rel, on),
            (false, true) => target.rel.join(JoinKind::Left, source, on),
            (true, true) => source.join(JoinKind::Full, target.rel, on),
        };
        let modify = self.new_modify(Command::Merge, &written, (target.columns, target.key))?;
        self.level().items = both;
        Ok((written, self.returning(Modify { source, actions, ..modify }, returned)?))
    }

    fn merge_action(
        &mut self,
        def: &TableDef,
        (predicate, action): (Option<&ast::Expr>, &MergeAction),
        case: Expr,
    ) -> SqlResult<Action> {
        let place = Place::plain("MERGE WHEN conditions");
        let when =
            predicate.map(|expr| self.in_place(place, |binder| binder.condition(expr, "WHEN")));
        let condition = Expr::all([case].into_iter().chain(when.transpose()?).collect());
        let action = match action {
            action if does_nothing(action) => {
                // The statement reveals which rows exist.
                self.require(def.id, Rights::SELECT, Some(Vec::new()));
                Action::always(Effect::Nothing, Vec::new())
            }
            MergeAction::Update(ast::MergeUpdateExpr {
                assignments,
                update_predicate: None,
                delete_predicate: None,
                update_token: _,
            }) => self.assignments(def, assignments)?,
            MergeAction::Delete { delete_token: _ } => {
                self.require(def.id, Rights::DELETE, None);
                Action::always(Effect::Delete, Vec::new())
            }
            MergeAction::Insert(ast::MergeInsertExpr {
                columns,
                kind: ast::MergeInsertKind::Values(values),
                insert_predicate: None,
                insert_token: _,
                kind_token: _,
            }) if values.rows.len() == 1 => {
                let mut targets = Targets::new(def, columns, Overriding::Nothing)?;
                let given = self.in_place(Place::list("VALUES"), |binder| {
                    binder.values_row(&mut targets, &values.rows[0])
                })?;
                self.insert_action(&targets, given)?
            }
            MergeAction::Insert(insert) if insert.insert_predicate.is_none() => {
                return Err(SqlError::syntax("the INSERT of a MERGE takes one row of VALUES"));
            }
            MergeAction::Insert(_) | MergeAction::Update(_) => {
                return Err(SqlError::unsupported("WHERE after an action of MERGE"));
            }
        };
        Ok(Action { condition, ..action })
    }
}
