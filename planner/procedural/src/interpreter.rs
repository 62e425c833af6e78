//! Runs the instructions of a program.

use std::sync::Arc;

use quorate_rows::supervised;
use quorate_types::error::SqlResult;
use quorate_types::full_name::local;

use crate::activation::Activation;
use crate::compiled::with_context;
use crate::program::Op;

impl Activation {
    /// Runs the program to its end.
    pub async fn interpret(&mut self) -> SqlResult<()> {
        let (host, compiled) = (Arc::clone(&self.host), Arc::clone(&self.compiled));
        while let Some(instruction) = compiled.program.code.get(self.at) {
            self.at += 1;
            supervised(&*host, self.step(&instruction.op)).await.map_err(|error| {
                let (name, line) = (local(&compiled.def.name), instruction.line);
                with_context(error, &format!("SQL function \"{name}\" statement {line}"))
            })?;
        }
        Ok(())
    }

    async fn step(&mut self, op: &Op) -> SqlResult<()> {
        match *op {
            Op::Perform(query) => self.perform(query).await.map(drop),
            Op::ReturnRows(query) => self.return_rows(query).await,
        }
    }
}
