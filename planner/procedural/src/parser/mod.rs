//! Parses PL/pgSQL into a program. `lexer` and `reader` read tokens and names. `blocks` has
//! declarations and handlers, `control` conditions and loops, `raising` errors, `cursors` cursors,
//! and `statements` the rest.

mod blocks;
mod control;
mod cursors;
mod lexer;
mod raising;
mod reader;
mod statements;
#[cfg(test)]
mod tests;

use quorate_bind::Precedence;
use quorate_catalog::routines::RoutineDef;
use quorate_types::PgType;
use quorate_types::array::array_of;
use quorate_types::error::{SqlResult, SqlState};

use crate::program::{Op, Program, TypeSource};
use reader::Parser;

/// The variables of a trigger function that follow `NEW` and `OLD`. `TG_ARGV` comes last.
pub(crate) const TRIGGER_VARIABLES: [(&str, PgType); 9] = [
    ("tg_name", PgType::Name),
    ("tg_when", PgType::Text),
    ("tg_level", PgType::Text),
    ("tg_op", PgType::Text),
    ("tg_relid", PgType::Oid),
    ("tg_relname", PgType::Name),
    ("tg_table_name", PgType::Name),
    ("tg_table_schema", PgType::Name),
    ("tg_nargs", PgType::Int4),
];

pub(crate) fn compile(def: &RoutineDef) -> SqlResult<Program> {
    let mut parser = Parser::new(def)?;
    if def.result.is_polymorphic() {
        parser.declare("$0", TypeSource::Result);
    }
    if def.is_event_trigger() {
        // The function has no arguments, so these are its first variables.
        parser.declare("tg_event", TypeSource::Known(PgType::Text));
        parser.declare("tg_tag", TypeSource::Known(PgType::Text));
    }
    if def.is_trigger() {
        parser.program.first_of_trigger = Some(parser.declare("new", TypeSource::Record));
        parser.declare("old", TypeSource::Record);
        for (name, ty) in
            TRIGGER_VARIABLES.into_iter().chain([("tg_argv", array_of(PgType::Text)?)])
        {
            parser.declare(name, TypeSource::Known(ty));
        }
    }
    parser.program.found = Some(parser.declare("found", TypeSource::Known(PgType::Bool)));
    while parser.take("#") {
        let options = ["variable_conflict", "print_strict_params", "option"];
        if parser.one_of(&options)? != options[0] {
            parser.name()?;
            continue;
        }
        parser.program.precedence = match parser.one_of(&["error", "use_variable", "use_column"])? {
            "use_variable" => Precedence::Variable,
            "use_column" => Precedence::Column,
            _ => Precedence::Neither,
        };
    }
    let label = parser.label()?;
    parser.block(label)?;
    parser.take(";");
    if parser.peek().is_some() {
        return Err(parser.error());
    }
    parser.what = "";
    parser.emit(match parser.returns_value() {
        true => Op::Fail(
            SqlState::NO_RETURN_STATEMENT,
            if def.is_trigger() {
                "control reached end of trigger procedure without RETURN"
            } else {
                "control reached end of function without RETURN"
            },
        ),
        false => Op::Return(None),
    });
    Ok(parser.program)
}
