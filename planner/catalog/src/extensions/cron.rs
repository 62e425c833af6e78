//! The members of `pg_cron`. They are ordinary definitions, which `CREATE EXTENSION` makes.

use quorate_types::error::{SqlError, SqlState};
use quorate_types::names::QualifiedName;

use crate::databases::MAIN;
use crate::ids::ObjectId;
use crate::roles::{On, SystemSettings};
use crate::store::snapshot::CatalogSnapshot;

/// The name of the extension.
pub const NAME: &str = "pg_cron";
/// The schema of its members.
pub const SCHEMA: &str = "cron";
/// The statements that create them.
pub const SCRIPT: &str = include_str!("cron.sql");
/// The tables.
pub const TABLES: [&str; 2] = ["job", "job_run_details"];
/// The sequences.
pub const SEQUENCES: [&str; 2] = ["jobid_seq", "runid_seq"];
const ROUTINES: [&str; 6] =
    ["schedule", "schedule_in_database", "alter_job", "unschedule", "check_job", "check_login"];

/// The setting that names the database whose jobs are run.
pub const DATABASE_SETTING: &str = "cron.database_name";
/// The setting that says whether any job is run.
pub const LAUNCH_SETTING: &str = "cron.launch_active_jobs";

/// The name of the table whose jobs are run, with its database.
pub fn table_of_jobs(system: &SystemSettings) -> QualifiedName {
    let database = system.0.get(DATABASE_SETTING).map(String::as_str);
    let home = database.filter(|name| ![MAIN, "postgres"].contains(name));
    QualifiedName::new(SCHEMA, TABLES[0]).with_database(home)
}

/// The warning of a restore or a dump that has paused the jobs.
pub fn pause_warning() -> SqlError {
    let message = format!("no job of {NAME} runs until ALTER SYSTEM RESET {LAUNCH_SETTING}");
    SqlError::new(SqlState::WARNING, message)
}

impl CatalogSnapshot {
    /// The tables and sequences of `pg_cron`, whose contents a dump has.
    pub fn cron_relations(&self) -> impl Iterator<Item = ObjectId> {
        let names = TABLES.iter().chain(&SEQUENCES).filter(|_| self.extension(NAME).is_some());
        names.filter_map(|name| self.id_of_relation(&QualifiedName::new(SCHEMA, name)))
    }

    /// The routines of `pg_cron`.
    pub fn cron_routines(&self) -> Vec<ObjectId> {
        let names = ROUTINES.iter().filter(|_| self.extension(NAME).is_some());
        let ids = |name: &&str| {
            Vec::from_iter(self.routines_named(&QualifiedName::new(SCHEMA, name)).map(|def| def.id))
        };
        names.flat_map(ids).collect()
    }

    /// Whether the database has jobs that may be run. The owner of their table can name any role in
    /// them, so it must be a superuser.
    pub fn has_cron_jobs(&self) -> bool {
        let access = self.access();
        let trusted = |id: &ObjectId| access.is_superuser(access.owner(On::Object(*id)));
        self.cron_relations().filter(trusted).count() == TABLES.len() + SEQUENCES.len()
    }
}
