//! Creates and drops the members of `pg_cron`, in the transaction of its extension.

use futures::future::BoxFuture;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::extensions::cron::{
    DATABASE_SETTING, LAUNCH_SETTING, NAME, SCHEMA, SCRIPT, SEQUENCES, TABLES, pause_warning,
    table_of_jobs,
};
use quorate_planner::catalog::roles::FIRST;
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::extensions::ExtensionOp;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::parse::parse;
use quorate_planner::session::link::{Overrides, nested};
use quorate_planner::types::Zone;

use crate::DATABASE;
use crate::executor::settings::defs::CRON_ZONE;
use crate::executor::settings::system_text;
use crate::executor::{Executor, Situation};

/// The database whose jobs are run, and the zone of their schedules.
pub(crate) fn cron_settings(whole: &CatalogSnapshot) -> (DatabaseName, Zone) {
    let home = table_of_jobs(&whole.access().system).database().map(Into::into);
    (home, Zone::of_setting(system_text(whole, CRON_ZONE)).unwrap_or_else(Zone::utc))
}

fn drop_script(catalog: &CatalogSnapshot, cascade: bool) -> String {
    let mode = if cascade { "CASCADE" } else { "RESTRICT" };
    let names = |all: [&str; 2]| all.map(|name| format!("{SCHEMA}.{name}")).join(", ");
    let mut script = format!("DROP TABLE {} {mode};", names(TABLES));
    script += &format!("DROP SEQUENCE {} {mode};", names(SEQUENCES));
    for def in catalog.cron_routines().into_iter().filter_map(|id| catalog.routine_by_id(id)) {
        script += &format!("DROP {} {mode};", def.described(catalog));
    }
    script + &format!("DROP SCHEMA {SCHEMA} {mode}")
}

impl Executor {
    /// The statements that must follow a schema change.
    pub(super) fn cron_script(&self, op: &DdlOp) -> SqlResult<Option<String>> {
        let DdlOp::Extension(op) = op else { return Ok(None) };
        let catalog = self.txn.catalog();
        match (op, catalog.extension(NAME)) {
            (ExtensionOp::Create(new), there) if new.name == NAME => {
                let (home, _) = cron_settings(&self.gateway.catalog().current());
                let is_home = home == self.client.home;
                let pause = is_home.then(|| self.pause_for_dump()).flatten();
                if there.is_some() {
                    return Ok(pause);
                } else if is_home {
                    return Ok(Some(pause.unwrap_or_default() + SCRIPT));
                }
                let name = home.as_deref().unwrap_or(DATABASE);
                let message = format!("can only create extension in database {name}");
                Err(SqlError::new(SqlState::RAISE_EXCEPTION, message)
                    .with_hint(format!("ALTER SYSTEM SET {DATABASE_SETTING} names another one.")))
            }
            (ExtensionOp::Drop { names, cascade, .. }, Some(_))
                if names.iter().any(|name| name == NAME) =>
            {
                Ok(Some(drop_script(&catalog, *cascade)))
            }
            _ => Ok(None),
        }
    }

    /// The statement that keeps the jobs of a dump from running before the rest of it is there.
    fn pause_for_dump(&self) -> Option<String> {
        (self.settings.cached().loads_dump && self.privileges().is_superuser()).then(|| {
            self.notices.note(&pause_warning());
            format!("ALTER SYSTEM SET {LAUNCH_SETTING} = off;")
        })
    }

    /// Runs statements as the first role, in the open transaction.
    pub(super) fn run_script(&mut self, script: String) -> BoxFuture<'_, SqlResult<()>> {
        let settings = vec![("search_path".into(), "pg_catalog, pg_temp".into())];
        let overrides = Overrides { role: Some(FIRST), settings };
        nested(async move {
            let has_begun_block = self.txn.enter_implicit_block();
            let run = async {
                for statement in parse(&script)? {
                    let situation = Situation { is_element: true, ..Situation::default() };
                    self.nested_command(statement, &overrides, situation).await?;
                }
                Ok(())
            };
            let done = run.await;
            if has_begun_block {
                self.txn.leave_implicit_block();
            }
            done
        })
    }
}
