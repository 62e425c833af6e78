//! A body as a list of instructions. It does not depend on the catalog.

use quorate_bind::Precedence;
use quorate_catalog::routines::RoutineDef;
use quorate_types::PgType;
use quorate_types::error::SqlState;

/// What an instruction is part of that gives a variable its first value.
pub(crate) const INITIALIZATION: &str = "statement block local variable initialization";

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
    /// The collation of each variable.
    pub collations: Vec<quorate_types::collation::CollationId>,
    pub names: Vec<Name>,
    pub queries: Vec<Query>,
    pub code: Vec<Instruction>,
    pub precedence: Precedence,
    /// Whether the queries are stored resolved.
    pub is_resolved: bool,
    /// Whether the routine is built in.
    pub is_built_in: bool,
    /// `FOUND`
    pub found: Option<VariableId>,
    /// `NEW`, which the other variables of a trigger function follow.
    pub first_of_trigger: Option<VariableId>,
    /// The numbers of loops with a state, and of blocks with handlers.
    pub loops: usize,
    pub handlers: usize,
    /// Whether the transaction may end while the program runs.
    pub may_commit: bool,
    pub transition_tables: Vec<quorate_bind::tree::TransitionTable>,
}

#[derive(Debug)]
pub(crate) struct Variable {
    pub name: String,
    pub ty: TypeSource,
    pub is_constant: bool,
    pub is_not_null: bool,
    /// The collation that it is declared with, which is the default or one that orders by bytes.
    pub collation: Option<String>,
}

/// Where the type of a variable comes from.
#[derive(Debug, PartialEq)]
pub(crate) enum TypeSource {
    /// The argument at this place.
    Argument(usize),
    /// The routine's result.
    Result,
    Known(PgType),
    /// The name of a type.
    Written(String),
    /// `%TYPE` of a variable, or of one of its fields.
    Like(VariableId, Option<String>),
    /// `%TYPE` of a column.
    Column(Vec<String>, String),
    /// `%ROWTYPE`
    Row(Vec<String>),
    /// The type of any row that is assigned.
    Record,
    /// The type of any value that is assigned.
    Any,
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
    /// The line of its statement; in an SQL function, the statement's number.
    pub line: usize,
    /// The statement, as the context of an error names it.
    pub what: &'static str,
}

/// An operation. A `usize` is the place of an instruction, unless it is called a `slot`.
#[derive(Debug)]
pub(crate) enum Op {
    /// Runs a statement, and ignores its rows.
    Perform(QueryId),
    /// Runs the last statement of an SQL function, whose rows are the result.
    ReturnRows(QueryId),
    /// Runs a statement, whose rows need a destination unless it is dynamic.
    Run(Source, Option<Destination>),
    Clear(VariableId),
    Assign(Target, QueryId),
    Jump(usize),
    JumpUnless(QueryId, usize),
    /// Starts a loop, and keeps its state in a slot.
    Open {
        slot: usize,
        over: Iteration,
    },
    /// Assigns a loop's next values, or jumps to `done`.
    Next {
        slot: usize,
        targets: Vec<Target>,
        done: usize,
    },
    Close {
        slot: usize,
    },
    Return(Option<QueryId>),
    ReturnVariable(VariableId),
    ReturnNext(Option<QueryId>),
    ReturnQuery(Source),
    Raise(Box<Raise>),
    /// Raises the error that a handler has caught.
    RaiseAgain {
        slot: usize,
    },
    Assert(QueryId, Option<QueryId>),
    Fail(SqlState, &'static str),
    /// `GET DIAGNOSTICS`; with a slot, of the error that a handler has caught.
    Diagnostics {
        slot: Option<usize>,
        items: Vec<(Target, &'static str)>,
    },
    /// Begins a block with handlers.
    Try(Handlers),
    EndTry,
    EndTransaction {
        commits: bool,
    },
    OpenCursor {
        cursor: VariableId,
        source: Source,
        scrolls: Option<bool>,
    },
    /// `FETCH`, or `MOVE` without targets.
    Fetch {
        cursor: VariableId,
        direction: String,
        count: Option<QueryId>,
        targets: Vec<Target>,
    },
    CloseCursor(VariableId),
}

/// The text of a statement.
#[derive(Debug)]
pub(crate) enum Source {
    Static(QueryId),
    /// `EXECUTE … USING`
    Dynamic(QueryId, Vec<QueryId>),
}

/// `INTO`
#[derive(Debug)]
pub(crate) struct Destination {
    pub targets: Vec<Target>,
    pub is_strict: bool,
}

/// A variable or a part of one.
#[derive(Debug)]
pub(crate) struct Target {
    pub variable: VariableId,
    pub path: Vec<Step>,
}

#[derive(Debug)]
pub(crate) enum Step {
    Field(String),
    Subscripts(Vec<QueryId>),
}

impl From<VariableId> for Target {
    fn from(variable: VariableId) -> Self {
        Self { variable, path: Vec::new() }
    }
}

/// What a loop goes over.
#[derive(Debug)]
pub(crate) enum Iteration {
    Range {
        bounds: [QueryId; 2],
        step: Option<QueryId>,
        is_reverse: bool,
    },
    Rows(Source),
    /// The rows of a bound cursor's query.
    Cursor(QueryId),
    /// The elements of an array, or its slices with so many dimensions.
    Array(QueryId, usize),
}

#[derive(Debug, Default)]
pub(crate) struct Raise {
    /// The severity of a notice; `None` for an error.
    pub severity: Option<&'static str>,
    /// The condition as it is written, and its code.
    pub condition: Option<(String, SqlState)>,
    /// The parts of the message, between which the values stand.
    pub parts: Vec<String>,
    pub values: Vec<QueryId>,
    /// `USING`
    pub options: Vec<(&'static str, QueryId)>,
}

#[derive(Debug, Default)]
pub(crate) struct Handlers {
    /// Where the caught error is kept.
    pub slot: usize,
    /// `SQLSTATE`, which `SQLERRM` follows.
    pub sqlstate: VariableId,
    /// Each condition with the first instruction of its handler. `None` is `OTHERS`.
    pub conditions: Vec<(Option<SqlState>, usize)>,
}

impl Program {
    /// A program without code, and the scope in which its arguments are visible.
    pub fn of_arguments(def: &RoutineDef, are_outputs_visible: bool) -> (Self, Scope) {
        let mut program = Self { is_built_in: def.is_built_in(), ..Self::default() };
        let mut scope = program.add_name(None, def.name.local(), None);
        let mut number = 0;
        for (place, argument) in def.arguments.iter().enumerate() {
            program.add_variable(
                argument.name.as_deref().unwrap_or_default(),
                TypeSource::Argument(place),
            );
            if argument.mode.is_input() || are_outputs_visible {
                number += 1;
                for name in [&format!("${number}")].into_iter().chain(&argument.name) {
                    scope = program.add_name(scope, name, Some(place));
                }
            }
        }
        (program, scope)
    }

    pub fn add_variable(&mut self, name: &str, ty: TypeSource) -> VariableId {
        self.variables.push(Variable {
            name: name.to_owned(),
            ty,
            is_constant: false,
            is_not_null: false,
            collation: None,
        });
        self.variables.len() - 1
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
