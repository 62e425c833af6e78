//! Compares Quorate with PostgreSQL on the owners and dependencies of every kind of definition.
//!
//! Roles create, shadow, grant, reassign and drop objects in two databases. The first one is then
//! copied or restored, and the copy is changed in the same way. The grammar is `objects.txt`.

use std::io;
use std::sync::Arc;

use quorate_planner::catalog::store::kinds::DefinitionKind;
use rand::Rng;
use rand::seq::IteratorRandom;

use super::answer::Answer;
use super::grammar::{Grammar, must, outcome};
use super::paths::Findings;
use super::rights::must_run;
use super::session::Session;
use crate::wire::Url;

const FIRST: &str = "rights_a";
const SECOND: &str = "rights_b";
const COPY: &str = "rights_c";

/// The actions in the first database. The others get a third as many.
const ACTIONS: usize = 60;

/// The words of `[action]` that stand for the parts of an object after its name.
const PARTS: [&str; 4] = ["OBJECT", "CREATION", "USE", "GRANTED"];

/// Fails if the grammar cannot create some kind of definition, or grant its privileges.
fn check_coverage(grammar: &Grammar) -> io::Result<()> {
    for kind in DefinitionKind::all() {
        let parts = PARTS.len() + usize::from(kind.sort().is_some());
        let lines = grammar.rules.get(kind.words()).map_or(&[][..], Vec::as_slice);
        if lines.is_empty() || lines.iter().any(|line| line.split(" => ").count() != parts) {
            return Err(io::Error::other(format!("objects.txt does not cover: {}", kind.words())));
        }
    }
    Ok(())
}

/// An action on an object of some kind, unless it does not apply to that.
fn on_object(grammar: &mut Grammar) -> Option<String> {
    let kind = DefinitionKind::all().choose(&mut grammar.rng)?.words();
    let object = grammar.statement(&format!("{{{kind}}}"));
    let (name, parts) = object.split_once(" => ")?;
    let mut action = grammar.statement("{action}");
    match action.split(' ').next()? {
        "ALTER" | "COMMENT" if kind == "extension" => return None,
        "DROP" if kind == "extension" => action = action.replace("OBJECT", "EXTENSION IF EXISTS @"),
        _ => {}
    }
    for (word, part) in PARTS.into_iter().zip(parts.split(" => ")) {
        action = action.replace(word, part);
    }
    (!action.contains("GRANTED")).then(|| action.replace('@', name))
}

fn actions(grammar: &mut Grammar, count: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for _ in 0..count {
        if grammar.rng.random_bool(0.4) {
            lines.push(grammar.statement("{session}"));
        }
        match grammar.rng.random_bool(0.05) {
            true => lines.push(grammar.statement("{of_owners}")),
            false => lines.extend(on_object(grammar)),
        }
    }
    lines
}

/// A statement often has several faults, and either server may report any. The inventory shows if a
/// refused change of the owner was one.
fn agree(sql: &str, ours: Answer, theirs: Answer) -> bool {
    match ours.code() {
        "XX000" => false,
        "42501" if sql.contains(" OWNER TO ") => true,
        "" if sql.contains(" COLLATE ") && theirs.code() == "42704" => true,
        _ => {
            ours.error.is_some() && theirs.error.is_some()
                || outcome(sql, ours) == outcome(sql, theirs)
        }
    }
}

struct Scenario<'a> {
    urls: [&'a Url; 2],
    grammar: Grammar,
    /// What has run so far, as a script for psql.
    script: Vec<String>,
    statements: usize,
    difference: Option<String>,
}

impl Scenario<'_> {
    /// Runs some lines and the inventory in a database, up to the scenario's first difference.
    async fn run(&mut self, database: &str, lines: &[String]) -> io::Result<()> {
        let session = |url: &Url| {
            Session::new(&Url { database: database.to_owned(), ..url.clone() }, Arc::default())
        };
        let [mut ours, mut theirs] = self.urls.map(session);
        let inventory = self.grammar.rules["inventory"].iter().copied();
        let statements = lines.iter().flat_map(|line| line.split("; "));
        self.script.push(format!("\\connect {database}"));
        for sql in statements.chain(["RESET ROLE", "RESET search_path"]).chain(inventory) {
            if self.difference.is_some() {
                break;
            }
            self.statements += 1;
            self.script.push(format!("{sql};"));
            let (ours, theirs) = tokio::try_join!(ours.run(sql), theirs.run(sql))?;
            let answers = format!("Quorate: {}\nPostgreSQL: {}", ours.summary(), theirs.summary());
            if !agree(sql, ours, theirs) {
                self.difference = Some(format!("{}\n{answers}", self.script.join("\n")));
            }
        }
        Ok(())
    }

    async fn fill(&mut self, database: &str, count: usize) -> io::Result<()> {
        let setup = self.grammar.rules["setup"].clone().into_iter();
        let mut lines = Vec::from_iter(
            setup.map(|line| self.grammar.statement(line).replace("THIS", database)),
        );
        lines.extend(actions(&mut self.grammar, count));
        self.run(database, &lines).await
    }

    /// Copies the first database. Quorate may restore it instead, which must give the same.
    async fn copy(&mut self, [ours, theirs]: &mut [Session; 2]) -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let url = format!("file://{}", folder.path().display());
        let copy = format!("CREATE DATABASE {COPY} TEMPLATE {FIRST}");
        let restore =
            format!("BACKUP INTO '{url}'; RESTORE DATABASE {FIRST} AS {COPY} FROM '{url}'");
        let chosen = if self.grammar.rng.random_bool(0.5) { &restore } else { &copy };
        self.script.push(format!("\\connect {}\n{chosen};", self.urls[0].database));
        must(theirs, &copy).await?;
        must(ours, chosen).await
    }
}

/// Drops the databases of a scenario.
pub(super) async fn drop_databases(sessions: &mut [Session; 2]) -> io::Result<()> {
    for database in [FIRST, SECOND, COPY] {
        must_run(sessions, &format!("DROP DATABASE IF EXISTS {database} WITH (FORCE)")).await?;
    }
    Ok(())
}

/// Runs one scenario. The sessions are a superuser's, on Quorate and on PostgreSQL.
pub(super) async fn compare(
    urls: [&Url; 2],
    sessions: &mut [Session; 2],
    (number, seed): (u64, u64),
    findings: &mut Findings,
) -> io::Result<()> {
    let mut grammar = Grammar::new(include_str!("objects.txt"), seed);
    check_coverage(&grammar)?;
    let mut setup = Vec::from([FIRST, SECOND].map(|name| format!("CREATE DATABASE {name};")));
    setup.extend(grammar.rng.random_bool(0.5).then(|| String::from("GRANT ra TO rb;")));
    for sql in &setup {
        must_run(sessions, sql).await?;
    }
    let mut scenario = Scenario { urls, grammar, script: setup, statements: 0, difference: None };
    scenario.fill(FIRST, ACTIONS).await?;
    scenario.fill(SECOND, ACTIONS / 3).await?;
    if scenario.difference.is_none() {
        scenario.copy(sessions).await?;
        scenario.run(COPY, &[]).await?;
        let mut lines =
            vec![format!("GRANT ALL ON DATABASE {COPY} TO PUBLIC; SET search_path = s1, s2")];
        lines.extend(actions(&mut scenario.grammar, ACTIONS / 3));
        scenario.run(COPY, &lines).await?;
        scenario.run(FIRST, &[]).await?;
    }
    findings.statements += scenario.statements;
    findings
        .differences
        .extend(scenario.difference.map(|found| format!("-- round {number}\n{found}")));
    drop_databases(sessions).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_without_a_rule_is_reported() {
        let mut grammar = Grammar::new(include_str!("objects.txt"), 0);
        check_coverage(&grammar).unwrap();
        grammar.rules.remove("publication");
        let error = check_coverage(&grammar).unwrap_err();
        assert_eq!(error.to_string(), "objects.txt does not cover: publication");
    }
}
