//! The body of a routine in SQL: a list of statements, of which the last gives the result.

use quorate_bind::Precedence;
use quorate_catalog::routines::{RoutineDef, RoutineType};
use quorate_syntax::tokens::{split, text_of, tokenize};
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use crate::program::{Instruction, Op, Program};

pub(crate) fn compile(def: &RoutineDef) -> SqlResult<Program> {
    let (mut program, scope) = Program::of_arguments(def, false);
    (program.precedence, program.is_resolved) = (Precedence::Column, def.has_standard_body());
    let mut texts: Vec<&str> =
        split(tokenize(&def.body)?).iter().map(|tokens| text_of(&def.body, tokens)).collect();
    let has_result = def.result != RoutineType::BuiltIn(PgType::Void);
    if texts.is_empty() && has_result {
        texts.push("");
    }
    for (line, text) in (1..).zip(&texts) {
        let query = program.add_query((*text).to_owned(), scope);
        let op = if has_result && line == texts.len() {
            Op::ReturnRows(query)
        } else {
            Op::Perform(query)
        };
        program.code.push(Instruction { op, line, what: "" });
    }
    Ok(program)
}
