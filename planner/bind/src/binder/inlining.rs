//! Replaces the call of a simple SQL function by its body, so that the planner can fold its
//! constants and find indexes for it.

use std::cell::Cell;
use std::sync::Arc;

use quorate_catalog::routines::{Language, RoutineDef, Volatility};
use quorate_functions::cast::Context;
use quorate_syntax::{chains, tokens};
use quorate_types::collation::CollationId;
use quorate_types::{PgType, RowType};

use super::casts::is_assignable;
use super::derivation::with_collation;
use super::variables::{Declared, Precedence, Variables};
use super::{Binder, Purpose};
use crate::internal::checked_tokens;
use crate::settings::read_by;
use crate::tree::{Expr, Kind, RoutineCall};

/// How many bodies may be inlined into one another.
const DEPTH_MAX: usize = 8;

/// The most parts of an argument that the body may repeat.
const REPEATED_PARTS_MAX: usize = 8;

/// The inputs of a call, numbered from 0.
pub(crate) struct Inputs<'c> {
    pub def: &'c RoutineDef,
    /// The types of the arguments of all modes.
    pub types: &'c [PgType],
    pub collation: CollationId,
    pub is_resolved: bool,
}

impl Variables for Inputs<'_> {
    fn find(&self, name: &[String]) -> Option<(usize, usize)> {
        let def = self.def;
        let place = |name: &String| match name
            .strip_prefix('$')
            .and_then(|digits| digits.parse::<usize>().ok())
        {
            Some(number) => number.checked_sub(1).filter(|place| *place < def.inputs().count()),
            None => def.inputs().position(|argument| argument.name.as_ref() == Some(name)),
        };
        let is_qualified = name[0] == def.name.local();
        let qualified = name.get(1).filter(|_| is_qualified).and_then(place);
        qualified.map(|place| (place, 2)).or_else(|| Some((place(&name[0])?, 1)))
    }

    fn type_of(&self, variable: usize) -> PgType {
        let all = self.def.arguments.iter().zip(self.types);
        all.filter(|(argument, _)| argument.mode.is_input())
            .nth(variable)
            .map_or(PgType::Unknown, |(_, ty)| *ty)
    }

    fn collation_of(&self, _variable: usize) -> CollationId {
        self.collation
    }

    fn precedence(&self) -> Precedence {
        Precedence::Column
    }

    fn is_resolved(&self) -> bool {
        self.is_resolved
    }
}

fn count(expr: &Expr, test: impl Fn(&Expr) -> bool) -> usize {
    let count = Cell::new(0);
    expr.contains(&|part| {
        count.set(count.get() + usize::from(test(part)));
        false
    });
    count.get()
}

/// Whether an operation is NULL if any of its operands is.
pub(super) fn is_strict(part: &Expr) -> bool {
    match &part.kind {
        Kind::Call(function) => function.0.is_strict,
        Kind::Routine(call) => call.def.properties.is_strict,
        kind => {
            part.args.is_empty()
                || matches!(
                    kind,
                    Kind::Cast { .. }
                        | Kind::Collate(_)
                        | Kind::Compare(_)
                        | Kind::Not
                        | Kind::Field(_)
                )
        }
    }
}

/// Whether an argument may take the place of so many uses in a body.
fn may_substitute(arg: &Expr, uses: usize, is_strict: bool) -> bool {
    let is_large = count(arg, |_| true) > REPEATED_PARTS_MAX || arg.has_subquery();
    // The body could capture an operand.
    let has_operand = arg.contains(&|part| matches!(part.kind, Kind::Operand(..)));
    !(arg.is_volatile() || has_operand || uses > 1 && is_large || uses == 0 && is_strict)
}

impl Binder<'_> {
    /// The body in the place of a call; `None` if it is no single expression, or if it would then
    /// behave differently. A body with an error is left to fail when it is called.
    pub(super) fn inlined_call(&mut self, call: &RoutineCall, args: &[Expr]) -> Option<Expr> {
        let def = &call.def;
        let properties = &call.def.properties;
        let is_plain = def.language == Language::Sql
            && !def.returns_set
            && !properties.is_security_definer
            && properties.settings.is_empty()
            && def.written.is_none()
            && call.result != PgType::Void
            && RowType::in_type(call.result).is_none();
        if !is_plain
            || self.notes.is_some()
            || self.inlining.len() == DEPTH_MAX
            || self.inlining.contains(&def.id)
        {
            return None;
        }
        let text = def.spelled_body();
        let mut tokens = checked_tokens(&text).ok()?;
        tokens::cut_names(&mut tokens);
        let [tokens] = &tokens::split(tokens)[..] else { return None };
        chains::check(tokens).ok()?;
        let tree = quorate_syntax::tree::statement(tokens, &text).ok()?;
        let inputs = Inputs {
            def,
            types: &call.types,
            collation: call.collation,
            is_resolved: def.has_standard_body(),
        };
        let mut binder =
            Binder::new(self.context, Purpose::default(), Vec::new()).with_variables(&inputs);
        binder.inlining = [&self.inlining[..], &[def.id]].concat();
        let body = binder.only_value(&tree).and_then(|value| binder.known(value).ok())?;
        let body =
            Some(body).filter(|body| is_assignable(body, call.result, Context::Assignment))?;
        let mut body = binder
            .coerced(body, &Declared::of(def.result, call.result, self.context.catalog))
            .ok()?;
        let depends_on_session = binder.has_moments || !read_by(&body).is_empty();
        if body.volatility() > properties.volatility
            || depends_on_session && properties.volatility == Volatility::Immutable
            || properties.is_strict && body.contains(&|part| !is_strict(part))
        {
            return None;
        }
        let variable = |part: &Expr| {
            if let Kind::Param(at) = part.kind { Some(binder.inputs[at].variable) } else { None }
        };
        let uses = |place| count(&body, |part| variable(part) == Some(place));
        if !(0..)
            .zip(args)
            .all(|(place, arg)| may_substitute(arg, uses(place), properties.is_strict))
        {
            return None;
        }
        body.replace(&mut |part| {
            let Kind::Param(at) = part.kind else { return None };
            let input = binder.inputs[at];
            let arg = args[binder.inputs[at].variable].clone();
            Some(match input.field {
                Some(field) => Expr::new(Kind::Field(field), part.ty, vec![arg]),
                None => arg,
            })
        });
        self.accesses.append(&mut binder.accesses);
        self.has_moments |= binder.has_moments;
        self.waits |= binder.waits;
        self.calls.has_routines |= binder.calls.has_routines;
        self.calls.may_write |= binder.calls.may_write;
        self.calls.configures |= binder.calls.configures;
        // The result of a function has no modifier.
        if self.declared_type(&body) != call.result {
            body = self.cast(body, call.result).ok()?;
        }
        let uninlined = Kind::Routine(Arc::new(call.clone()));
        let derived = self.collation_of(&Expr::new(uninlined, call.result, args.to_vec()));
        Some(if self.collation_of(&body) == derived { body } else { with_collation(body, derived) })
    }
}
