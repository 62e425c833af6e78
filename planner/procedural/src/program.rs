//! A body as a list of instructions. It does not depend on the catalog.

use quorate_bind::Precedence;
use quorate_catalog::routines::RoutineDef;
use quorate_types::full_name::local;

/// The place of a variable in [`Program::variables`].
pub(crate) type VariableId = usize;

/// The place of a query in [`Program::queries`].
pub(crate) type QueryId = usize;

/// The newest of the visible names, as a place in [`Program::names`].
pub(crate) type Scope = Option<usize>;

#[derive(Debug, Default)]
pub(crate) struct Program {
    /// The variables. The first ones are the routine's arguments of all modes.
    pub variables: Vec<Variable>,
    pub names: Vec<Name>,
    pub queries: Vec<Query>,
    pub code: Vec<Instruction>,
    pub precedence: Precedence,
}

#[derive(Debug)]
pub(crate) struct Variable {
    pub ty: TypeSource,
}

/// Where the type of a variable comes from.
#[derive(Debug)]
pub(crate) enum TypeSource {
    /// The argument at this place.
    Argument(usize),
}

/// A name of a variable, or the label with which a block begins.
#[derive(Debug)]
pub(crate) struct Name {
    pub text: String,
    /// `None` for a label.
    pub variable: Option<VariableId>,
    /// The names that were visible before.
    pub outer: Scope,
}

/// SQL in a body.
#[derive(Debug)]
pub(crate) struct Query {
    pub text: String,
    pub scope: Scope,
}

#[derive(Debug)]
pub(crate) struct Instruction {
    pub op: Op,
    /// The number of its statement.
    pub line: usize,
}

#[derive(Debug)]
pub(crate) enum Op {
    /// Runs a statement, and ignores its rows.
    Perform(QueryId),
    /// Runs the last statement of an SQL function, whose rows are the result.
    ReturnRows(QueryId),
}

impl Program {
    /// A program without code, and the scope in which its arguments are visible.
    pub fn of_arguments(def: &RoutineDef, are_outputs_visible: bool) -> (Self, Scope) {
        let mut program = Self::default();
        let (mut scope, mut number) = (program.add_name(None, local(&def.name), None), 0);
        for (place, argument) in def.arguments.iter().enumerate() {
            program.variables.push(Variable { ty: TypeSource::Argument(place) });
            if argument.mode.is_input() || are_outputs_visible {
                number += 1;
                for name in [&format!("${number}")].into_iter().chain(&argument.name) {
                    scope = program.add_name(scope, name, Some(place));
                }
            }
        }
        (program, scope)
    }

    pub fn add_name(&mut self, outer: Scope, text: &str, variable: Option<VariableId>) -> Scope {
        self.names.push(Name { text: text.to_owned(), variable, outer });
        Some(self.names.len() - 1)
    }

    pub fn add_query(&mut self, text: String, scope: Scope) -> QueryId {
        self.queries.push(Query { text, scope });
        self.queries.len() - 1
    }

    /// The visible names, the newest first.
    pub fn visible(&self, scope: Scope) -> impl Iterator<Item = &Name> {
        let at = |scope: Scope| scope.map(|place| &self.names[place]);
        std::iter::successors(at(scope), move |name| at(name.outer))
    }

    /// The variable that a name begins with, and the number of parts that name it: two with the
    /// label of its block. Only a variable that `has_fields` can be followed by more parts.
    pub fn find(
        &self,
        scope: Scope,
        parts: &[String],
        has_fields: impl Fn(VariableId) -> bool,
    ) -> Option<(VariableId, usize)> {
        let fits = |variable, length: usize| parts.len() == length || has_fields(variable);
        let mut in_block = None;
        for name in self.visible(scope) {
            match name.variable {
                Some(variable) if name.text == parts[0] && fits(variable, 1) => {
                    return Some((variable, 1));
                }
                Some(variable) if Some(&name.text) == parts.get(1) && fits(variable, 2) => {
                    in_block = in_block.or(Some(variable))
                }
                Some(_) => {}
                None if name.text == parts[0] && in_block.is_some() => {
                    return in_block.map(|variable| (variable, 2));
                }
                None => in_block = None,
            }
        }
        None
    }
}
