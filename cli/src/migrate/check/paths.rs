//! Finds the routines that would fail on the way back. PostgreSQL's subscriber evaluates checks,
//! generated columns and indexes with an empty search path.
//!
//! The routines are read and not run, because they may be the code of an ordinary role.

use super::owners::TREES;
use super::{Effect, Report};
use crate::migrate::args::SourceArgs;
use crate::migrate::error::Outcome;
use crate::migrate::servers::Session;

/// The routines that such expressions reach, and that name a user's object without its schema.
const UNQUALIFIED: &str = r#"
    bodies AS (
        SELECT p.oid, n.nspname, p.proname,
            lower(regexp_replace(prosrc, $$--[^\n]*|/\*(?:[^*]|\*[^/])*\*/|'[^']*'|"$$, '', 'g'))
                AS body
        FROM pg_proc AS p JOIN pg_namespace AS n ON n.oid = pronamespace
        JOIN pg_language AS l ON l.oid = prolang AND lanname IN ('sql', 'plpgsql')
        WHERE p.oid >= 16384 AND coalesce(proconfig::text, '') !~ 'search_path='
    ), reached (routine) AS (
        SELECT found[1]::oid FROM (
            SELECT tree FROM trees JOIN pg_class ON oid = relation AND relkind IN ('r', 'p')
            UNION ALL SELECT conbin::text FROM pg_constraint WHERE contypid <> 0
        ) AS expressions, regexp_matches(tree, ':(?:op)?funcid (\d+)', 'g') AS found
        UNION SELECT called.oid FROM reached JOIN bodies AS caller ON caller.oid = routine
        JOIN bodies AS called
            ON strpos(caller.body, lower(called.nspname || '.' || called.proname) || '(') > 0
    ), names (pattern, name, home) AS (
        SELECT '(?<![.\w$])(\w+)\s*\(', proname, pronamespace FROM pg_proc
        UNION SELECT '\m(?:from|join)\s+(\w+)\M(?!\s*[.(])', relname, relnamespace FROM pg_class
        UNION SELECT '::\s*(\w+)\M(?!\.)', typname, typnamespace FROM pg_type
    ), needy AS (
        SELECT pattern, name FROM names GROUP BY 1, 2
        HAVING bool_and(
            home NOT IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace))
    ), used AS (
        SELECT oid, body, pattern, (regexp_matches(body, pattern, 'g'))[1] AS word
        FROM bodies JOIN reached ON routine = oid, (SELECT DISTINCT pattern FROM needy) AS patterns
    )
    SELECT 'FUNCTION ' || oid::regprocedure, min(word) FROM used
    JOIN needy ON needy.pattern = used.pattern AND lower(name) = word
    WHERE body !~ ('\m' || word || '\s+as\s*\(') GROUP BY 1 ORDER BY 1"#;

pub(super) async fn examine(source: &mut Session, effect: Effect, report: &mut Report) -> Outcome {
    for row in source.rows(&format!("WITH RECURSIVE {TREES}, {UNQUALIFIED}")).await? {
        let problem = format!(
            "it names {} without its schema, which stops the way back: PostgreSQL's subscriber \
             has an empty search path",
            row.text(1)
        );
        let remedy =
            "Run ALTER FUNCTION … SET search_path FROM CURRENT, or `cutover --no-way-back`.";
        report.add(effect, row.text(0), &problem, remedy);
    }
    Ok(())
}

/// Checks that there are none.
pub async fn paths_of_routines(postgres: &mut Session, options: &SourceArgs) -> Outcome {
    let mut report = Report::default();
    examine(postgres, Effect::Blocks, &mut report).await?;
    report.enforce(options)
}
