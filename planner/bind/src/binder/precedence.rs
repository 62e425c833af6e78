//! Decides between a user's routine and a built-in function of the same name. A routine that wins
//! wrongly runs with the rights of everybody who calls the built-in function.

use quorate_catalog::built_in::PG_PROC;
use quorate_catalog::routines::built_in;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::{CatalogSnapshot, extensions};
use quorate_functions::call::Arg;
use quorate_functions::registry::Overload;
use quorate_functions::resolve::common::{Choice, choose};
use quorate_functions::resolve::{self, postgres};
use quorate_functions::{REGISTRY, aggregates};
use quorate_types::PgType;

use super::calls::{has_function, in_order};
use super::overloads::{Arguments, Candidate, chosen};
use crate::tree::Expr;

/// A call by a name without a schema, and the routine of a user that fits it best.
pub(super) struct Contest<'a> {
    pub catalog: &'a CatalogSnapshot,
    pub path: &'a [String],
    pub name: &'a str,
    pub written: &'a Arguments,
    pub routine: &'a Candidate,
}

impl Contest<'_> {
    /// Whether PostgreSQL would call the built-in function. Its own come first in any path.
    pub fn built_in_wins(&self) -> bool {
        let args = Vec::from_iter(self.written.values().map(Expr::as_arg));
        let in_plpgsql = Vec::from_iter(built_in::named(self.name));
        if let Ok(Some(found)) = chosen(&in_plpgsql, (self.name, self.written), self.catalog) {
            return self.prefers(&found.wanted, &args).unwrap_or(true);
        }
        if !self.written.named.is_empty() {
            return self.takes_named_arguments(&args);
        }
        if !postgres::knows(self.name) {
            return self.extension_wins(&args).unwrap_or(false);
        }
        let is_routine_exact = is_exact(&args, &self.routine.wanted);
        if let Some(name) = aggregates::named(self.name) {
            return aggregates::resolve(name, &args).is_ok_and(|found| {
                is_exact(&args, &found.args) && postgres::has(name, &args) || !is_routine_exact
            });
        }
        if let Some(types) = self.registered(&args) {
            return is_exact(&args, &types) || !is_routine_exact;
        }
        // The binder has code of its own for some functions, such as those that return sets.
        REGISTRY.named(self.name).is_empty()
            && has_function(self.name)
            && postgres::has(self.name, &args)
            && (!is_routine_exact || self.has_twin())
    }

    /// The types that the function of the registry takes for these arguments.
    fn registered(&self, args: &[Arg]) -> Option<Vec<PgType>> {
        let first = REGISTRY.named(self.name).first()?;
        resolve::function(first.name, args).ok().map(|found| found.args)
    }

    /// Whether a function with these types fits better than the routine; `None` for a tie.
    fn prefers(&self, types: &[PgType], args: &[Arg]) -> Option<bool> {
        let wanted = &self.routine.wanted[..];
        if types.iter().map(PgType::oid).eq(wanted.iter().map(PgType::oid)) {
            return None;
        }
        let both =
            [types, wanted].map(|types| Overload { args: types.to_vec(), ret: PgType::Unknown });
        match choose(args, false, both.iter()) {
            Choice::One(best) => Some(best.args == types),
            Choice::Several | Choice::None => None,
        }
    }

    fn takes_named_arguments(&self, args: &[Arg]) -> bool {
        let Arguments { positional, named, is_variadic: _ } = self.written;
        let Ok(values) = in_order(self.name, positional.clone(), named.clone()) else {
            return false;
        };
        let ordered = Vec::from_iter(values.iter().map(Expr::as_arg));
        self.registered(&ordered).is_some_and(|types| {
            let fits =
                |(arg, ty): (&Arg, &PgType)| arg.ty == PgType::Unknown || arg.ty.oid() == ty.oid();
            ordered.iter().zip(&types).all(fits) || !is_exact(args, &self.routine.wanted)
        })
    }

    /// `None` unless the path has an extension with a function that fits.
    fn extension_wins(&self, args: &[Arg]) -> Option<bool> {
        let extension = self.catalog.extension(extensions::of_function(self.name)?)?;
        let place = |schema: &str| self.path.iter().position(|searched| searched == schema);
        let comes_first = match self.catalog.name_of_home(extension.home)? {
            PG_CATALOG => true,
            schema => place(schema)? < place(self.routine.def.name.schema())?,
        };
        Some(self.prefers(&self.registered(args)?, args).unwrap_or(comes_first))
    }

    /// Whether PostgreSQL has a function with the name and the inputs of the routine.
    fn has_twin(&self) -> bool {
        let inputs = self.routine.def.inputs();
        let types = Vec::from_iter(inputs.map(|argument| argument.ty.oid(self.catalog)));
        PG_PROC.named(self.name).any(|row| row.oids("proargtypes") == types)
    }
}

fn is_exact(args: &[Arg], types: &[PgType]) -> bool {
    let given = args.iter().map(|arg| arg.ty.without_modifier());
    given.eq(types.iter().map(|ty| ty.without_modifier()))
}
