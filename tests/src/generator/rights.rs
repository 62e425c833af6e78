//! Compares Quorate with PostgreSQL on whose rights and names apply: random roles, grants and
//! owners, and definitions with an expression in each place where one can stand.
//!
//! The statements follow the grammar in `rights.txt`. Some scenarios are those of [`objects`].

use std::io;
use std::ops::Range;
use std::sync::Arc;

use rand::Rng;
use rand::seq::IndexedRandom;

use super::grammar::{Grammar, outcome};
use super::objects;
use super::paths::Findings;
use super::session::Session;
use crate::wire::Url;

const ROLES: &str = "ra, rb, rc";

/// The definitions, uses and changes of one scenario.
const STEPS: usize = 16;

/// One scenario in so many is about the kinds of objects.
const OBJECTS_EVERY: u64 = 10;

/// Takes back what a scenario has changed of the privileges on built-in objects.
const BUILT_IN_GRANTS: &str = "GRANT ALL ON FUNCTION min(text), generate_series(int, int) \
    TO PUBLIC; GRANT ALL ON LANGUAGE sql TO PUBLIC; DROP OWNED BY ra, rb, rc CASCADE";

/// What the routines have recorded.
const RECORDS: &str = "SELECT who FROM s1.log UNION ALL SELECT who || '!' FROM s2.log";

/// The codes for an object that is missing or empty. If a statement also lacks a privilege, either
/// fault may be reported. Any other error instead of `42501` may come from code that has run.
const OTHER_FAULTS: [&str; 4] = ["42883", "42P01", "42704", "55000"];

const AS_SUPERUSER: [&str; 4] =
    ["ROLLBACK", "RESET SESSION AUTHORIZATION", "RESET ROLE", "RESET search_path"];

/// The statements that make the schemas, as one text.
fn schemas(grammar: &mut Grammar) -> String {
    let mut all = vec![format!("REVOKE {ROLES} FROM {ROLES}")];
    for schema in ["s1", "s2"] {
        for line in grammar.rules["schema"].clone() {
            all.push(grammar.statement(line).replace('@', schema));
        }
    }
    all.join("; ")
}

/// The statements of a scenario.
fn steps(grammar: &mut Grammar) -> Vec<String> {
    let (mut lines, mut uses, mut values) = (Vec::new(), Vec::<String>::new(), Vec::new());
    for number in 0..STEPS {
        if grammar.rng.random_bool(0.7) {
            lines.push(grammar.statement("{session}"));
        }
        let rule = match grammar.rng.random_range(0..10) {
            0 => "{change}",
            1 => "{use}",
            2..6 if let Some(earlier) = uses.choose(&mut grammar.rng) => earlier,
            _ => "{definition}",
        };
        let earlier = values.choose(&mut grammar.rng).map_or("'none'::text", String::as_str);
        let schema = grammar.statement("{s}");
        let line = grammar.statement(rule).replace('@', &format!("{schema}.o{number}"));
        let line = line.replace('%', &schema).replace("EARLIER", earlier);
        let mut parts = line.split(" => ").map(str::to_owned);
        lines.extend(parts.next());
        uses.extend(parts.next());
        values.extend(parts.next());
    }
    let statements = lines.iter().flat_map(|line| line.split("; "));
    statements.chain(AS_SUPERUSER).chain([RECORDS]).map(str::to_owned).collect()
}

pub(super) async fn must_run(sessions: &mut [Session; 2], sql: &str) -> io::Result<()> {
    for session in sessions {
        if let Some((code, message)) = session.run(sql).await?.error {
            return Err(io::Error::other(format!("{sql}: {code} {message}")));
        }
    }
    Ok(())
}

/// Runs scenarios on Quorate and on PostgreSQL, in this order, as a superuser named `quorate`.
/// Each one ends at its first difference.
pub async fn compare(urls: [&Url; 2], seed: u64, scenarios: Range<u64>) -> io::Result<Findings> {
    let (mut sessions, mut findings) =
        (urls.map(|url| Session::new(url, Arc::default())), Findings::default());
    let roles = ROLES.split(", ").map(|role| format!("CREATE ROLE {role}"));
    let cleaning = format!("DROP SCHEMA IF EXISTS s1, s2 CASCADE; DROP ROLE IF EXISTS {ROLES}");
    objects::drop_databases(&mut sessions).await?;
    for sql in [cleaning.clone()].into_iter().chain(roles) {
        must_run(&mut sessions, &sql).await?;
    }
    for scenario in scenarios {
        let seed = seed ^ scenario << 32;
        if scenario % OBJECTS_EVERY == 0 {
            must_run(&mut sessions, &format!("REVOKE {ROLES} FROM {ROLES}")).await?;
            objects::compare(urls, &mut sessions, (scenario, seed), &mut findings).await?;
            continue;
        }
        let mut grammar = Grammar::new(include_str!("rights.txt"), seed);
        let (schemas, steps) = (schemas(&mut grammar), steps(&mut grammar));
        must_run(&mut sessions, &schemas).await?;
        for (done, sql) in steps.iter().enumerate() {
            findings.statements += 1;
            let [ours, theirs] = &mut sessions;
            // PostgreSQL checks the schemas in a routine's body only for the role that plans it.
            theirs.run("DISCARD PLANS").await?;
            let (ours, theirs) = tokio::try_join!(ours.run(sql), theirs.run(sql))?;
            let answers = format!("Quorate: {}\nPostgreSQL: {}", ours.summary(), theirs.summary());
            // Without the fix of CVE-2026-6470, PostgreSQL stores an expression with a closed type.
            let is_closed =
                |(_, message): &(String, String)| message == "permission denied for type e";
            if ours.error.as_ref().is_some_and(is_closed)
                && theirs.error.is_none()
                && sql.contains("e::text")
            {
                must_run(&mut sessions, &AS_SUPERUSER.join("; ")).await?;
                break;
            }
            let is_open = theirs.code() == "42501" && OTHER_FAULTS.contains(&ours.code())
                || ours.code() == "42501" && theirs.error.is_some();
            if !is_open && outcome(sql, ours) != outcome(sql, theirs) {
                let script = steps[..=done].join(";\n");
                let found = format!("-- round {scenario}\n{schemas};\n{script};\n{answers}");
                findings.differences.push(found);
                must_run(&mut sessions, &AS_SUPERUSER.join("; ")).await?;
                break;
            }
        }
        must_run(&mut sessions, &format!("DROP SCHEMA s1, s2 CASCADE; {BUILT_IN_GRANTS}")).await?;
    }
    must_run(&mut sessions, &cleaning).await.map(|()| findings)
}
