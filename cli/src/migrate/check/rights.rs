//! Compares the owners and privileges in the source's catalog with those that its dump has given
//! the temporary cluster. A dump leaves out what its own version takes for the default.

use std::collections::BTreeSet;

use super::{Effect, Report};
use crate::migrate::args::SourceArgs;
use crate::migrate::definitions;
use crate::migrate::error::Outcome;
use crate::migrate::servers::Session;

/// The name of a finding, for the objects whose definition is only an owner and privileges.
fn finding_on(object: &str) -> Option<String> {
    let object = object.strip_prefix("RIGHTS ").or(object.starts_with("SCHEMA ").then_some(object));
    object.map(|object| format!("RIGHTS {object}"))
}

/// The parts of such a definition, except those of skipped roles. Quorate has no `MAINTAIN`.
fn parts<'d>(definition: &'d str, options: &SourceArgs) -> BTreeSet<&'d str> {
    let is_moved = |part: &&str| {
        let role = part.strip_prefix("owned by ").or(part.split_once(" to ").map(|(_, role)| role));
        !part.starts_with("MAINTAIN")
            && role.is_some_and(|role| !options.skips(&format!("ROLE {role}")))
    };
    definition.split(", ").filter(is_moved).collect()
}

/// Adds the relations and schemas whose rights would change.
pub(super) async fn examine(
    [source, scratch]: [&mut Session; 2],
    options: &SourceArgs,
    report: &mut Report,
) -> Outcome {
    // A refused step has been named, and explains what it leaves undone.
    let blocks = |found: &super::Finding| found.effect == Effect::Blocks;
    if report.findings.iter().any(|found| blocks(found) && !options.skips(&found.object)) {
        return Ok(());
    }
    let skips_grants = options.skip.iter().any(|pattern| pattern.starts_with("ACL"));
    let effect = if skips_grants { Effect::Differs } else { Effect::Blocks };
    let moved = definitions::read(scratch).await?;
    for (object, rights) in definitions::read(source).await? {
        let Some((name, moved)) = finding_on(&object).zip(moved.get(&object)) else { continue };
        let there = parts(&rights, options);
        let here = parts(moved, options);
        let lost = there.difference(&here).map(|part| format!("{part} is lost"));
        let gained = here.difference(&there).map(|part| format!("{part} is added"));
        let problem = Vec::from_iter(lost.chain(gained)).join(", ");
        if !problem.is_empty() {
            let remedy = format!("Pass --skip '{name}', and set the rights in Quorate.");
            report.add(effect, &name, &problem, &remedy);
        }
    }
    Ok(())
}
