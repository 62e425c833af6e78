//! Compares what `pg_dump` writes for the two databases.

use std::collections::BTreeMap;
use std::io;
use std::process::Command;

use super::tables::Difference;
use crate::wire::Url;

/// The beginnings of lines that depend on the server's version and locale.
const SKIPPED: [&str; 4] = ["\\", "SET ", "-- ", "CREATE DATABASE"];

/// The entries of a dump by their headings, or else the error of `pg_dump`. The order of the
/// entries depends on oids.
fn entries(url: &Url) -> io::Result<BTreeMap<String, String>> {
    let program = crate::postgres::program("pg_dump").ok_or(io::Error::other("no pg_dump"))?;
    let Url { user, host, port, database } = url;
    let target = format!("postgres://{user}@{host}:{port}/{database}");
    let output = Command::new(program).args(["--create", &target]).output()?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        return Ok(BTreeMap::from([(String::from("pg_dump"), message)]));
    }
    let mut entries = BTreeMap::<String, String>::new();
    for entry in String::from_utf8_lossy(&output.stdout).split("\n--\n-- ").skip(1) {
        let (heading, body) = entry.split_once("\n--\n").unwrap_or((entry, ""));
        let is_compared =
            |line: &&str| !line.is_empty() && !SKIPPED.iter().any(|start| line.starts_with(start));
        let lines: Vec<_> = body.lines().filter(is_compared).collect();
        entries.entry(heading.to_owned()).or_default().push_str(&lines.join("\n"));
    }
    Ok(entries)
}

pub(super) fn differences([ours, theirs]: [&Url; 2]) -> io::Result<Vec<Difference>> {
    let ours = entries(ours)?;
    let theirs = entries(theirs)?;
    let difference = |heading: &String| {
        let [ours, theirs] =
            [&ours, &theirs].map(|dump| dump.get(heading).map_or("nothing", String::as_str));
        let text = format!("dump: {heading}\nQuorate: {ours}\nPostgreSQL: {theirs}");
        (ours != theirs).then(|| (heading.clone(), text))
    };
    Ok(ours.keys().chain(theirs.keys()).filter_map(difference).collect())
}
