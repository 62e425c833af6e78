//! Compares Quorate's catalog with PostgreSQL's: every table of `pg_catalog` and
//! `information_schema`, and the text of `pg_dump`, after the same definitions.
//!
//! The statements follow the grammar in `grammar.txt`, and `exemptions.txt` lists what may differ.
//! Quorate must have the rows that the definitions add in PostgreSQL, and no row that PostgreSQL
//! lacks. It may lack rows about built-in objects.

mod dump;
mod exemptions;
mod names;
mod tables;

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use self::exemptions::Exemptions;
use self::names::Keys;
use self::tables::Tables;
use super::grammar::{Grammar, must};
use super::paths::Findings;
use super::session::Session;
use crate::wire::Url;

const DATABASE: &str = "compared";
const ROLES: [&str; 4] = ["ca", "cb", "cd", "\"C c\""];

/// The statements that change the definitions of a round.
const CHANGES: usize = 60;

fn text_of(file: &str) -> io::Result<&'static str> {
    let path = crate::root().join("tests/src/generator/catalog").join(file);
    Ok(std::fs::read_to_string(path)?.leak())
}

/// Each line of the rule `schema` once, and then random changes.
fn statements(grammar: &mut Grammar) -> Vec<String> {
    let mut lines = grammar.rules["schema"].clone();
    lines.extend(["{change}"; CHANGES]);
    lines.into_iter().map(|line| grammar.statement(line)).collect()
}

/// Drops the database and the roles of a round.
async fn clean(servers: &mut [Session; 2]) -> io::Result<()> {
    let roles = ROLES.join(", ");
    let sql =
        format!("DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE); DROP ROLE IF EXISTS {roles}");
    for server in servers {
        must(server, &sql).await?;
    }
    Ok(())
}

/// Runs the statements on both servers. Returns those that succeeded, or else a difference.
async fn define(
    [ours, theirs]: &mut [Session; 2],
    statements: Vec<String>,
) -> io::Result<(String, Option<String>)> {
    let mut script = String::new();
    for sql in statements {
        let our_answer = ours.run(&sql).await?;
        if our_answer.code() == "0A000" {
            continue;
        }
        let their_answer = theirs.run(&sql).await?;
        if our_answer.error.is_some() != their_answer.error.is_some() {
            let ours = our_answer.summary();
            let theirs = their_answer.summary();
            return Ok((script, Some(format!("{sql};\nQuorate: {ours}\nPostgreSQL: {theirs}"))));
        }
        if our_answer.error.is_none() {
            script = script + &sql + ";\n";
        }
    }
    Ok((script, None))
}

/// Compares a schema a round on Quorate and on PostgreSQL, in this order, as a superuser named
/// `quorate`. The first difference of a round is preceded by the round's script.
pub async fn compare(urls: [&Url; 2], seed: u64, rounds: Range<u64>) -> io::Result<Findings> {
    let rules = text_of("grammar.txt")?;
    let exemptions = Exemptions::parse(text_of("exemptions.txt")?);
    let session = |url: &Url| Session::new(url, Arc::default());
    let mut servers = urls.map(session);
    let keys = Keys::read(&mut servers[1]).await?;
    let urls = urls.map(|url| Url { database: DATABASE.to_owned(), ..url.clone() });
    let mut findings = Findings::default();
    let mut seen = BTreeSet::new();
    for round in rounds {
        clean(&mut servers).await?;
        for server in &mut servers {
            must(server, &format!("CREATE DATABASE {DATABASE}")).await?;
        }
        let mut sessions = urls.each_ref().map(session);
        let mut grammar = Grammar::new(rules, seed ^ round << 32);
        // The objects of an extension count as built in.
        let extensions = grammar.statement("{extensions}");
        for session in &mut sessions {
            must(session, &extensions).await?;
        }
        let before = Tables::read(&mut sessions[1], &keys, &exemptions).await?;
        let statements = statements(&mut grammar);
        findings.statements += statements.len();
        let (script, failure) = define(&mut sessions, statements).await?;
        let mut differences = Vec::from_iter(failure.map(|text| (text.clone(), text)));
        if differences.is_empty() {
            let [ours, theirs] = &mut sessions;
            let ours = Tables::read(ours, &keys, &exemptions).await?;
            let theirs = Tables::read(theirs, &keys, &exemptions).await?;
            differences = ours.differences(&theirs, &before);
            differences.extend(dump::differences(urls.each_ref())?);
        }
        differences.retain(|(kind, _)| seen.insert(kind.clone()));
        if let Some((_, first)) = differences.first_mut() {
            *first = format!("-- round {round}\n{extensions};\n{script}\n{first}");
        }
        findings.differences.extend(differences.into_iter().map(|(_, text)| text));
    }
    clean(&mut servers).await.map(|()| findings)
}
