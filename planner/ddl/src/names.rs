//! The names in a statement. The parser leaves them as they were written, and
//! [`crate::DdlOp::resolve_names`] looks them up once, along the session's search path.

use quorate_catalog::expressions::{parse, rename_sequences};
use quorate_catalog::names::{Names, TEMPORARY};
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};
use quorate_catalog::{DefaultExpr, NewType, object_named};
use quorate_syntax::print::ToSql;
use quorate_types::error::SqlResult;
use quorate_types::names::{PUBLIC, QualifiedName};

/// A name in a statement, with what it stands for.
pub(crate) enum Name<'s> {
    /// A relation, an index or a type. After `IF EXISTS`, its schema may be missing too.
    Existing {
        name: &'s mut QualifiedName,
        if_exists: bool,
    },
    /// An object that the statement creates.
    New(&'s mut QualifiedName),
    Collation {
        name: &'s mut QualifiedName,
        if_exists: bool,
    },
    Routine {
        name: &'s mut RoutineName,
        if_exists: bool,
    },
    /// The type of a column, a field or a domain.
    Type(&'s mut NewType),
    /// The type of an argument or a result.
    Declared(&'s mut WrittenType),
    /// The sequences that a default calls.
    Default(&'s mut DefaultExpr),
}

impl<'s> Name<'s> {
    /// A relation, an index or a type that must exist.
    pub fn required(name: &'s mut QualifiedName) -> Self {
        Self::Existing { name, if_exists: false }
    }

    /// The names after `DROP`.
    pub fn each(names: &'s mut [QualifiedName], if_exists: bool) -> Vec<Self> {
        names.iter_mut().map(|name| Self::Existing { name, if_exists }).collect()
    }

    pub fn resolve(self, names: Names<'_>) -> SqlResult<()> {
        match self {
            Self::Existing { name, if_exists: true }
            | Self::Collation { name, if_exists: true }
                if !name.is_unqualified() && name.schema() != TEMPORARY => {}
            Self::Existing { name, .. } => *name = names.resolve(name)?,
            Self::New(name) => *name = names.created(name)?,
            Self::Collation { name, .. } => *name = names.collation(name)?,
            Self::Routine { name, if_exists } => name.resolve_names(names, if_exists)?,
            Self::Type(ty) => ty.resolve_names(names)?,
            Self::Declared(ty) => ty.resolve_names(names)?,
            Self::Default(default) => qualify_sequences(default, names),
        }
        Ok(())
    }
}

/// Writes the schemas of sequences outside `public`. The binder leaves `nextval('s'::text)` alone.
fn qualify_sequences(default: &mut DefaultExpr, names: Names<'_>) {
    let Ok(written) = parse(&default.sql) else { return };
    let mut qualified = written.clone();
    rename_sequences(&mut qualified, |text| {
        let name = object_named(text, names).ok()?;
        names.catalog()?.sequence(&name).filter(|_| name.schema() != PUBLIC).map(|_| name.sql())
    });
    if qualified != written {
        default.sql = qualified.to_sql();
    }
}
