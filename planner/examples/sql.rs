//! `make sql F=file`: runs one file on a database in memory, without RocksDB or a cluster.
//!
//! The results of a `.slt` file are compared with those that it expects. Those of any other file
//! are printed.

use std::process::ExitCode;

use futures::executor::block_on;
use quorate_commands::parse;
use quorate_planner::testing::{MemDb, slt};

fn main() -> ExitCode {
    let path = std::env::args().nth(1).unwrap_or_default();
    let passed = match std::fs::read_to_string(&path) {
        Ok(text) if path.ends_with(".slt") => compare(&path, &text),
        Ok(text) => print(text.trim_start_matches('\u{feff}')),
        Err(error) => {
            eprintln!("cannot read \"{path}\": {error}");
            false
        }
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn compare(path: &str, text: &str) -> bool {
    if slt::needs_a_gateway(text) {
        let name = path.rsplit('/').next().unwrap_or(path).trim_end_matches(".slt");
        eprintln!("{path} needs sessions. Run it on a cluster:");
        eprintln!("QUORATE_SLT={name} make t T=conformity::the_sql");
        return false;
    }
    let report = slt::run(text, quorate_planner::rows::Placement::BySize);
    report.failures.iter().for_each(|failure| println!("{path}:{failure}"));
    println!("{} cases agree, {} differ", report.agreeing, report.failures.len());
    report.failures.is_empty()
}

fn print(text: &str) -> bool {
    let statements = match parse(text) {
        Ok(statements) => statements,
        Err(error) => {
            println!("ERROR {error:?}");
            return false;
        }
    };
    let db = MemDb::new();
    let mut passed = true;
    for statement in statements {
        println!("> {}", statement.text.trim());
        match block_on(db.run(&statement.text)) {
            Ok(answer) => {
                for row in answer.rows {
                    let cells: Vec<_> =
                        row.iter().map(|v| v.as_deref().unwrap_or("NULL")).collect();
                    println!("{}", cells.join("|"));
                }
            }
            Err(error) => {
                println!("ERROR {error:?}");
                passed = false;
            }
        }
    }
    passed
}
