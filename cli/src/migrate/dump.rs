//! The source's schema as `pg_dump` writes it, cut into steps.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use quorate_cli::shell::splitter::{Piece, Splitter};
use quorate_client::ClientError;
use sha2::{Digest as _, Sha256};
use tokio::process::Command;

use super::SCHEMA;
use super::args::SourceArgs;
use super::error::{MigrateError, Outcome, refuse};
use super::inventory::USER_RELATIONS;
use super::servers::{APPLICATION, Server, Session};

/// The kinds of entries that `pg_dump` writes after the rows.
const AFTER_ROWS: [&str; 13] = [
    "CHECK CONSTRAINT",
    "CONSTRAINT",
    "DEFAULT ACL",
    "EVENT TRIGGER",
    "FK CONSTRAINT",
    "INDEX",
    "INDEX ATTACH",
    "POLICY",
    "PUBLICATION",
    "ROW SECURITY",
    "RULE",
    "STATISTICS",
    "TRIGGER",
];

/// When a step runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    /// Before the schema. These steps may differ between two looks at the source.
    Roles,
    /// Before the rows.
    Tables,
    /// When each table has its rows.
    Indexes,
    /// When all tables have the rows of one moment.
    References,
}

/// The statements that create one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The kind and the name, such as `TABLE public.orders`.
    pub object: String,
    /// The statements.
    pub sql: String,
    /// When it runs.
    pub section: Section,
    /// Whether the move goes on if Quorate refuses it.
    pub is_optional: bool,
}

impl Step {
    /// Tells this step from every other, and from itself after a change of the object.
    pub fn digest(&self) -> String {
        let sql = if self.section == Section::Roles { "" } else { &self.sql };
        let digest = Sha256::new().chain_update(&self.object).chain_update(sql).finalize();
        digest[..16].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// An entry of a dump.
struct Entry<'d> {
    kind: &'d str,
    schema: &'d str,
    name: &'d str,
    sql: String,
}

impl<'d> Entry<'d> {
    /// The entry that a comment line announces.
    fn announced(line: &'d str) -> Option<Self> {
        let (rest, _owner) = line.strip_prefix("-- Name: ")?.rsplit_once("; Owner: ")?;
        let (rest, schema) = rest.rsplit_once("; Schema: ")?;
        let (name, kind) = rest.rsplit_once("; Type: ")?;
        Some(Self { kind, schema, name, sql: String::new() })
    }

    fn object(&self) -> String {
        let Self { kind, schema, name, .. } = self;
        if *schema == "-" { format!("{kind} {name}") } else { format!("{kind} {schema}.{name}") }
    }

    /// Whether the move itself has made the object.
    fn is_ours(&self) -> bool {
        match self.kind {
            "TRIGGER" => self.name.rsplit(' ').next() == Some(SCHEMA),
            "PUBLICATION" | "PUBLICATION TABLE" => self.name.starts_with(SCHEMA),
            _ => false,
        }
    }
}

/// Cuts a plain dump into steps, in the order in which they run.
fn steps_of(dump: &str) -> Vec<Step> {
    let mut entries = Vec::<Entry<'_>>::new();
    let mut splitter = Splitter::default();
    for line in dump.split('\n') {
        entries.extend(Entry::announced(line).filter(|_| splitter.is_idle()));
        for piece in splitter.push_line(line) {
            if let (Piece::Statement(sql), Some(entry)) = (piece, entries.last_mut())
                && !sql.starts_with("SET default_table")
            {
                entry.sql.extend([&sql, "\n"]);
            }
        }
    }
    let mut section = Section::Tables;
    let step = |entry: Entry<'_>| {
        let object = entry.object();
        let Entry { kind, sql, .. } = entry;
        section = section.max(match kind {
            "FK CONSTRAINT" => Section::References,
            _ if AFTER_ROWS.contains(&kind) => Section::Indexes,
            _ => Section::Tables,
        });
        // Rows are stored in the primary key, so adding one later would write them twice.
        let is_key = kind == "CONSTRAINT" && sql.contains(" PRIMARY KEY (");
        // The owner of a table loads it, and may need a right on its schema for that.
        let is_needed = is_key || object.starts_with("ACL SCHEMA ");
        let section = if is_needed { Section::Tables } else { section };
        Step { object, sql, section, is_optional: matches!(kind, "COMMENT" | "STATISTICS") }
    };
    entries.retain(|entry| !entry.is_ours() && !entry.sql.is_empty());
    let mut steps = Vec::from_iter(entries.into_iter().map(step));
    steps.sort_by_key(|step| step.section);
    steps
}

/// The objects that each object needs, from the verbose form of an archive.
fn needs_in(script: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut entries = BTreeMap::new();
    let mut number = "";
    let mut needed = "";
    for line in script.lines() {
        if let Some(rest) = line.strip_prefix("-- TOC entry ") {
            (number, needed) = (rest.split(' ').next().unwrap_or_default(), "");
        } else if let Some(rest) = line.strip_prefix("-- Dependencies: ") {
            needed = rest;
        } else if let Some(entry) = Entry::announced(line) {
            entries.entry(number).or_insert((entry.object(), needed));
        }
    }
    let mut needs = BTreeMap::<_, BTreeSet<_>>::new();
    for (object, needed) in entries.values() {
        let others = needed.split(' ').filter_map(|number| Some(entries.get(number)?.0.clone()));
        needs.entry(object.clone()).or_default().extend(others);
    }
    needs
}

async fn major_version(program: &Path) -> Option<u32> {
    let output = Command::new(program).arg("--version").output().await.ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.split(|c: char| !c.is_ascii_digit()).find_map(|digits| digits.parse().ok())
}

/// A `pg_dump` that can read a server of a major version. One of that version is best, because the
/// same schema then always gives the same text.
async fn program(options: &SourceArgs, version: u32) -> Outcome<PathBuf> {
    if let Some(program) = &options.pg_dump {
        return match major_version(program).await >= Some(version) {
            true => Ok(program.clone()),
            false => refuse(format!("{} is no pg_dump {version} or later", program.display())),
        };
    }
    let packaged = |of| [format!("/usr/lib/postgresql/{of}/bin"), format!("/usr/pgsql-{of}/bin")];
    let newer = (version + 1..version + 10).flat_map(packaged);
    let folders = packaged(version).into_iter().chain([String::new()]).chain(newer);
    for program in folders.map(|folder| Path::new(&folder).join("pg_dump")) {
        if major_version(&program).await >= Some(version) {
            return Ok(program);
        }
    }
    refuse(format!("pg_dump {version} or later is needed: install it, or name it with --pg-dump"))
}

/// Runs `pg_dump` on a source.
pub struct Dumper {
    program: PathBuf,
    source: Server,
}

impl Dumper {
    /// Finds the program for the server of a session.
    pub async fn new(source: &Session, options: &SourceArgs) -> Outcome<Self> {
        let program = program(options, source.wire.major_version()).await?;
        Ok(Self { program, source: source.server.clone() })
    }

    /// The steps that create the schema as it is now. A table's step also changes if the table is
    /// replaced or a column is rewritten, which changes rows without sending them.
    pub async fn steps(&self) -> Outcome<Vec<Step>> {
        let query = format!(
            "SELECT 'TABLE ' || n.nspname || '.' || c.relname,
                 c.oid || ' ' || string_agg(a.xmin::text, ' ' ORDER BY a.attnum)
             FROM {USER_RELATIONS} JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attnum > 0
             WHERE c.relkind = 'r' GROUP BY 1, c.oid"
        );
        let rows = self.source.connect().await?.rows(&query).await?;
        let versions = BTreeMap::from_iter(rows.iter().map(|row| (row.text(0), row.text(1))));
        let mut steps = steps_of(&String::from_utf8_lossy(&self.dump("plain").await?));
        for step in &mut steps {
            step.sql.extend(versions.get(&*step.object).map(|version| format!("-- {version}\n")));
        }
        Ok(steps)
    }

    /// The objects that each object needs. Only an archive has them.
    pub async fn needs(&self) -> Outcome<BTreeMap<String, BTreeSet<String>>> {
        let restore = self.program.with_file_name("pg_restore");
        let failed = |error: std::io::Error| {
            MigrateError::Refused(format!("{}: {error}", restore.display()))
        };
        let archive = tempfile::NamedTempFile::new().map_err(failed)?;
        std::fs::write(&archive, self.dump("custom").await?).map_err(failed)?;
        let mut command = Command::new(&restore);
        command.args(["--verbose", "--file=-"]).arg(archive.path()).kill_on_drop(true);
        Ok(needs_in(&String::from_utf8_lossy(&command.output().await.map_err(failed)?.stdout)))
    }

    async fn dump(&self, format: &str) -> Outcome<Vec<u8>> {
        let mut command = Command::new(&self.program);
        command.args(["--format", format]);
        command.args(["--schema-only", "--no-tablespaces", "--no-subscriptions", "--no-password"]);
        command.args(["--encoding=UTF8", "--lock-wait-timeout=20s", "--exclude-schema", SCHEMA]);
        command.arg("--dbname").arg(self.source.target.conninfo(true));
        command.env("PGAPPNAME", APPLICATION).stdin(Stdio::null()).kill_on_drop(true);
        command.env("PGOPTIONS", "-c standard_conforming_strings=on");
        // The server has been chosen.
        command.env_remove("PGTARGETSESSIONATTRS");
        if let Some(password) = self.source.target.first_password() {
            command.env("PGPASSWORD", &*String::from_utf8_lossy(&password));
        }
        let name = self.program.display().to_string();
        let output = command.output().await;
        let output = output.map_err(|error| MigrateError::Refused(format!("{name}: {error}")))?;
        let complaint = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        match output.stdout {
            dump if output.status.success() => Ok(dump),
            _ if complaint.contains("unsupported startup parameter") => {
                refuse(format!("{name} has reached a pooler; name the server itself: {complaint}"))
            }
            _ if complaint.contains("connection") => {
                Err(self.source.side.failed(ClientError::Lost { server: name, reason: complaint }))
            }
            _ => refuse(format!("{name} has failed: {complaint}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dump_is_cut_at_its_entries_and_keys_come_before_the_rows() {
        let dump = "\\restrict x\nSET lock_timeout = 0;
-- Name: f(); Type: FUNCTION; Schema: public; Owner: me
CREATE FUNCTION f() AS $$\r
-- Name: t; Type: TABLE; Schema: public; Owner: me
;$$;
SET default_table_access_method = heap;
-- Name: i; Type: INDEX; Schema: s; Owner: me
CREATE INDEX i;
-- Name: t t_pkey; Type: CONSTRAINT; Schema: s; Owner: me
ALTER TABLE t ADD PRIMARY KEY (a);
-- Name: t quorate_migrate; Type: TRIGGER; Schema: s; Owner: me
CREATE TRIGGER quorate_migrate;
-- Name: t fk; Type: FK CONSTRAINT; Schema: s; Owner: me
ALTER TABLE t;
-- Name: SCHEMA s; Type: ACL; Schema: -; Owner: me
GRANT a; GRANT b;";
        let steps = steps_of(dump);
        let found = Vec::from_iter(steps.iter().map(|step| (step.object.as_str(), step.section)));
        let expected = [
            ("FUNCTION public.f()", Section::Tables),
            ("CONSTRAINT s.t t_pkey", Section::Tables),
            ("ACL SCHEMA s", Section::Tables),
            ("INDEX s.i", Section::Indexes),
            ("FK CONSTRAINT s.t fk", Section::References),
        ];
        assert_eq!(found, expected);
        assert!(
            steps[0]
                .sql
                .ends_with("$$\r\n-- Name: t; Type: TABLE; Schema: public; Owner: me\n;$$;\n")
        );
        assert_eq!(steps[2].sql, "GRANT a;\nGRANT b;\n");
    }
}
