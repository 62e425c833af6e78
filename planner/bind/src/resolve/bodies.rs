//! The stored form of a body after `RETURN` or `BEGIN ATOMIC`. A query is resolved like that of a
//! view, and a write by `writes`.

use std::collections::HashSet;

use quorate_catalog::ObjectId;
use quorate_catalog::names::Names;
use quorate_catalog::roles::BuiltIn;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::views::Reads;
use quorate_syntax::{chains, tree};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::{Resolver, cannot_be_stored, rewrite, writes};
use crate::binder::Inputs;
use crate::internal::checked_tokens;

fn is_unsupported(error: &SqlError) -> bool {
    error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED
}

impl Resolver<'_> {
    /// Resolves the body of a routine in SQL.
    ///
    /// # Errors
    /// Those of binding its statements; `0A000` for a command.
    pub fn body(&self, def: &RoutineDef) -> SqlResult<String> {
        let types = self.types_of(def)?;
        let inputs =
            Inputs { def, types: &types, collation: Default::default(), is_resolved: false };
        let resolver = Resolver { variables: Some(&inputs), ..*self };
        let statements = def.statements().into_iter().map(|sql| resolver.statement(sql));
        Ok(statements.collect::<SqlResult<Vec<_>>>()?.join(";\n"))
    }

    /// The tables whose primary key lets a resolved body read columns that it does not group by.
    pub fn grouping_keys(&self, def: &RoutineDef) -> Vec<ObjectId> {
        let Ok(types) = self.types_of(def) else { return Vec::new() };
        let inputs =
            Inputs { def, types: &types, collation: Default::default(), is_resolved: true };
        let resolver = Resolver { variables: Some(&inputs), ..*self };
        let uses = def.statements().into_iter().filter_map(|sql| {
            resolver.later(|binder| Ok(binder.noted_query(&*tree::query(sql)?)?.2))
        });
        uses.flat_map(|uses| uses.keys).collect()
    }

    pub(super) fn types_of(&self, def: &RoutineDef) -> SqlResult<Vec<PgType>> {
        let types = def.arguments.iter().map(|argument| argument.ty.values(self.context.catalog));
        types.map(|ty| Ok(ty?.unwrap_or(PgType::Unknown))).collect()
    }

    fn statement(&self, sql: &str) -> SqlResult<String> {
        chains::check(&checked_tokens(sql)?)?;
        let mut statement = tree::query_or_write(sql)?;
        if !tree::writes(&statement) {
            match self.query(sql, &Reads::new(), &[]) {
                Err(error) if is_unsupported(&error) => {}
                resolved => return resolved.map(|query| query.sql),
            }
        }
        rewrite::prepare(&mut statement, sql.len());
        let (notes, needs) = match self.given(|binder| binder.noted_statement(&statement)) {
            // A feature that Quorate lacks is refused by the call, so that a schema still loads.
            Err(error) if is_unsupported(&error) => {
                return self
                    .check_schemas(self.context.catalog.named_in(sql))
                    .map(|()| sql.to_owned());
            }
            noted => noted?,
        };
        let named = needs.iter().filter(|need| !need.is_stored && !need.is_call());
        self.check_schemas(notes.objects().chain(named.map(|need| need.relation)))?;
        self.check_types(notes.user_types.values().copied())?;
        self.check_sequences(&notes)?;
        let names = Names::new(self.context.catalog, self.context.path);
        let resolved =
            writes::with_qualified_names((sql, &statement), &notes, names, self.target());
        let compared = |needs: Vec<Need>| -> HashSet<_> {
            let defined = needs.into_iter().filter(|need| BuiltIn::of_id(need.relation).is_none());
            defined.map(|need| Need { is_stored: true, ..need }).collect()
        };
        let wanted = compared(needs);
        let has_same_needs = |sql: &String| {
            let later = self.later(|binder| binder.noted_statement(&tree::query_or_write(sql)?));
            later.is_some_and(|(_, needs)| compared(needs) == wanted)
        };
        resolved.filter(has_same_needs).ok_or_else(cannot_be_stored)
    }
}
