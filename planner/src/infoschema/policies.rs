//! Policies in `pg_catalog`.

use quorate_catalog::TableDef;
use quorate_catalog::policies::PolicyDef;
use quorate_catalog::roles::role_oid;

use super::about::About;
use super::relation::{Relation, row};

/// Each policy with its table.
pub(super) fn all<'a>(about: &About<'a>) -> impl Iterator<Item = (&'a TableDef, &'a PolicyDef)> {
    about.tables().flat_map(|table| table.rules.policies.iter().map(|def| (&**table, def)))
}

pub(super) fn pg_policy(about: &About<'_>, out: &mut Relation) {
    for (table, def) in all(about) {
        let roles = def.roles.iter().map(|role| role_oid(*role));
        out.add(row! {
            oid: def.id.oid(),
            polname: &def.name,
            polrelid: table.id.oid(),
            polcmd: ["*", "r", "a", "w", "d"][def.command as usize],
            polpermissive: !def.is_restrictive,
            polroles: Vec::from_iter(roles.chain(def.roles.is_empty().then_some(0))),
            polqual: def.using.as_ref(),
            polwithcheck: def.check.as_ref(),
        });
    }
}

pub(super) fn pg_policies(about: &About<'_>, out: &mut Relation) {
    let condition = |sql: &Option<String>| sql.as_ref().map(|sql| about.shown().expression(sql));
    for (table, def) in all(about) {
        let mut roles =
            Vec::from_iter(def.roles.iter().map(|id| about.catalog.access().name_of(*id)));
        roles.extend(def.roles.is_empty().then_some("public"));
        roles.sort_unstable();
        roles.dedup();
        out.add(row! {
            schemaname: table.name.schema(),
            tablename: table.name.local(),
            policyname: &def.name,
            permissive: if def.is_restrictive { "RESTRICTIVE" } else { "PERMISSIVE" },
            roles: roles,
            cmd: def.command.word(),
            qual: condition(&def.using),
            with_check: condition(&def.check),
        });
    }
}
