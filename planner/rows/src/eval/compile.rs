//! From expressions to programs.

use quorate_bind::tree::{self, Col, Expr, Scope};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::order::Comparator;
use quorate_types::{PgType, RowType, style, watchdog};

use super::elements::SomeElement;
use super::integers::{Arithmetic, widened};
use super::members::Members;
use super::subquery::Subplan;
use super::{Invocation, Kind, Program, RoutineInvocation, Step, Test, When};
use crate::Slot;
use crate::ops::Builder;

pub(super) fn comparator(left: PgType, right: PgType) -> SqlResult<Comparator> {
    Comparator::of(left, right)
        .ok_or_else(|| SqlError::internal(format!("a comparison of {left} with {right}")))
}

fn row_type(ty: PgType) -> SqlResult<RowType> {
    RowType::in_type(ty).ok_or_else(|| SqlError::internal(format!("{ty} is not composite")))
}

impl Program {
    /// Appends a step, and returns its place.
    fn push(&mut self, kind: Kind, to: Slot) -> usize {
        self.steps.push(Step { kind, to });
        self.steps.len() - 1
    }

    /// Makes jumps go to the step that is appended next.
    fn land(&mut self, jumps: impl IntoIterator<Item = usize>) {
        let here = self.steps.len();
        for jump in jumps {
            if let Kind::Jump(_, target) | Kind::Connect { end: target, .. } =
                &mut self.steps[jump].kind
            {
                *target = here;
            }
        }
    }
}

impl Builder<'_> {
    /// A program for some expressions, and the slots that then hold their values.
    pub fn program<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> SqlResult<(Program, Vec<Slot>)> {
        let mut program = Program::default();
        let slots = exprs
            .into_iter()
            .map(|expr| self.value(expr, &mut program))
            .collect::<SqlResult<_>>()?;
        Ok((program, slots))
    }

    /// A program that sets columns.
    pub(crate) fn assignments<'e>(
        &mut self,
        values: impl IntoIterator<Item = (Col, &'e Expr)>,
    ) -> SqlResult<Program> {
        let mut program = Program::default();
        values.into_iter().try_for_each(|(col, expr)| self.emit(expr, col.into(), &mut program))?;
        Ok(program)
    }

    /// A program for conditions that must all be true. It stops at the first that is not.
    pub(crate) fn test(&mut self, conditions: &[Expr]) -> SqlResult<Test> {
        let mut program = Program::default();
        let result = match conditions {
            [] => self.frame.add(Some(Datum::Bool(true))),
            [only] => self.value(only, &mut program)?,
            _ => {
                let (result, mut jumps) = (self.frame.add(None), Vec::new());
                for condition in conditions {
                    self.emit(condition, result, &mut program)?;
                    jumps.push(program.push(Kind::Jump(When::NotTrue, 0), result));
                }
                program.land(jumps);
                result
            }
        };
        Ok(Test { program, result })
    }

    /// The slot that already has the value of an expression.
    fn slot_of(&mut self, expr: &Expr) -> SqlResult<Option<Slot>> {
        Ok(Some(match &expr.kind {
            tree::Kind::Const(value) => self.frame.add(Some(value.clone())),
            tree::Kind::Column(col) => Slot::from(*col),
            tree::Kind::Param(place) => self.frame.params[*place],
            tree::Kind::Session(which) => {
                match self.frame.session_values.iter().find(|(value, _)| value == which) {
                    Some((_, slot)) => *slot,
                    None => {
                        let slot = self.frame.add(None);
                        self.frame[slot] = self
                            .frame
                            .run
                            .as_ref()
                            .map_or(Datum::Null, |run| run.session.value(*which));
                        self.frame.session_values.push((*which, slot));
                        slot
                    }
                }
            }
            tree::Kind::Operand(scope, place) => {
                let nearest = self.operands.iter().rev().find(|(known, _)| known == scope);
                let slot = nearest.and_then(|(_, slots)| slots.get(*place));
                *slot.ok_or_else(|| SqlError::internal("an operand outside its expression"))?
            }
            _ => return Ok(None),
        }))
    }

    fn value(&mut self, expr: &Expr, program: &mut Program) -> SqlResult<Slot> {
        if let Some(slot) = self.slot_of(expr)? {
            return Ok(slot);
        }
        if let Some(slot) = widened(expr).map(|expr| self.slot_of(expr)).transpose()?.flatten() {
            return Ok(slot);
        }
        let to = self.frame.add(None);
        self.emit(expr, to, program).map(|()| to)
    }

    fn values(&mut self, exprs: &[Expr], program: &mut Program) -> SqlResult<Vec<Slot>> {
        exprs.iter().map(|expr| self.value(expr, program)).collect()
    }

    /// Runs `build` where operands of a scope are read from these slots.
    pub(crate) fn with_operands<T>(
        &mut self,
        scope: Scope,
        slots: Vec<Slot>,
        build: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.operands.push((scope, slots));
        let built = build(self);
        self.operands.pop();
        built
    }

    /// Appends the steps that put the value of an expression into a slot.
    #[recursive::recursive]
    fn emit(&mut self, expr: &Expr, to: Slot, program: &mut Program) -> SqlResult<()> {
        use tree::Kind as K;
        watchdog::step();
        let kind = match (&expr.kind, expr.args.as_slice()) {
            _ if let Some(from) = self.slot_of(expr)? => Kind::Copy(from),
            (K::And | K::Or | K::Case | K::Coalesce, _) => return self.branches(expr, to, program),
            _ if let Some(operand) = widened(expr) => return self.emit(operand, to, program),
            (K::Collate(_), [inner]) => return self.emit(inner, to, program),
            (K::Let(scope), [values @ .., body]) => {
                let slots = self.values(values, program)?;
                return self
                    .with_operands(*scope, slots, |builder| builder.emit(body, to, program));
            }
            (K::Settings(settings), [value]) => {
                let mut inner = Program::default();
                style::with(**settings, || self.emit(value, to, &mut inner))?;
                Kind::Settings(Box::new((**settings, inner)))
            }
            (K::SomeElement, [array, test]) => {
                let array = (self.value(array, program)?, array.ty);
                Kind::SomeElement(Box::new(SomeElement::new(self, array, test)?))
            }
            _ => self.operation(expr, program)?,
        };
        program.push(kind, to);
        Ok(())
    }

    /// The step for an expression that evaluates all its arguments, after the steps for these.
    fn operation(&mut self, expr: &Expr, program: &mut Program) -> SqlResult<Kind> {
        use tree::Kind as K;
        let (kind, args) = (&expr.kind, expr.args.as_slice());
        let slots = self.values(args, program)?;
        Ok(match (kind, args) {
            (K::Call(function) | K::Variadic(function), _) => Kind::Call(Box::new(Invocation {
                function: *function,
                types: args.iter().map(|arg| arg.ty.plain()).collect(),
                ret: expr.ty,
                args: slots,
                is_variadic: matches!(kind, K::Variadic(_)),
                arithmetic: Arithmetic::of(*function, expr),
                waiting: None,
            })),
            (K::Routine(call), _) => Kind::Routine(Box::new(RoutineInvocation::new(call, slots))),
            (K::Cast { is_explicit }, [value]) => Kind::Cast {
                value: slots[0],
                from: value.ty,
                to: expr.ty,
                is_explicit: *is_explicit,
            },
            (K::Compare(op), [a, b]) => {
                Kind::Compare(*op, comparator(a.ty, b.ty)?, [slots[0], slots[1]])
            }
            (K::Same, [a, b]) => Kind::Same(comparator(a.ty, b.ty)?, [slots[0], slots[1]]),
            (K::In | K::AnyElement(_), _) => {
                Kind::Members(Box::new(Members::new(expr, slots, self.params_vary)?))
            }
            (K::Not, [_]) => Kind::Not(slots[0]),
            (K::IsNull, [_]) => Kind::IsNull(slots[0]),
            (K::Row, _) => Kind::Row(row_type(expr.ty)?, slots.into()),
            (K::Field(place), [row]) => Kind::Field(row_type(row.ty)?, *place, slots[0]),
            (K::Planned(place, outer), _) => {
                Kind::Subquery(Box::new(Subplan::new(self, (*place, expr.ty), outer, slots)?))
            }
            _ => {
                return Err(SqlError::internal(format!(
                    "an expression that was not planned: {kind:?}"
                )));
            }
        })
    }

    /// Expressions that evaluate only as many arguments as they need.
    fn branches(&mut self, expr: &Expr, to: Slot, program: &mut Program) -> SqlResult<()> {
        let mut exits = Vec::new();
        match &expr.kind {
            tree::Kind::Case => {
                let (pairs, otherwise) = expr.args.as_chunks::<2>();
                for [when, then] in pairs {
                    let condition = self.value(when, program)?;
                    let skip = program.push(Kind::Jump(When::NotTrue, 0), condition);
                    self.emit(then, to, program)?;
                    exits.push(program.push(Kind::Jump(When::Always, 0), to));
                    program.land([skip]);
                }
                otherwise.iter().try_for_each(|expr| self.emit(expr, to, program))?;
            }
            tree::Kind::Coalesce => {
                for arg in &expr.args {
                    self.emit(arg, to, program)?;
                    exits.push(program.push(Kind::Jump(When::NotNull, 0), to));
                }
            }
            kind => {
                let decides = *kind == tree::Kind::Or;
                self.emit(&Expr::boolean(!decides), to, program)?;
                for arg in &expr.args {
                    let operand = self.value(arg, program)?;
                    exits.push(program.push(Kind::Connect { operand, decides, end: 0 }, to));
                }
            }
        }
        program.land(exits);
        Ok(())
    }
}
