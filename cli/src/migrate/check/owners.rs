//! Finds code of ordinary roles that PostgreSQL would run as a superuser on the way back. Before
//! version 16 its subscriptions write so, and every version gets its unlogged tables so.

use crate::migrate::error::{Outcome, refuse};
use crate::migrate::schema::listed;
use crate::migrate::servers::Session;

/// The expressions that a write to a relation evaluates.
pub(super) const TREES: &str = "
    trees (relation, tree) AS (
        SELECT conrelid, conbin::text FROM pg_constraint
        UNION ALL SELECT adrelid, adbin::text FROM pg_attrdef JOIN pg_attribute
            ON attrelid = adrelid AND attnum = adnum AND attgenerated <> ''
        UNION ALL SELECT indrelid, concat(indexprs, indpred) FROM pg_index
        UNION ALL SELECT partrelid, partexprs::text FROM pg_partitioned_table
    )";

/// The tables and domains with a trigger that fires in a replica, or with an expression that calls
/// a routine of a user or one with effects.
const WITH_CODE: &str = r"
    written AS (
        SELECT oid, relowner FROM pg_class WHERE relkind IN ('r', 'p') AND oid >= 16384
        AND (relpersistence = 'u' OR current_setting('server_version_num')::int < 160000)
    ), expressions (name, owner, tree) AS (
        SELECT oid::regclass::text, relowner, tree FROM written JOIN trees ON relation = oid
        UNION ALL SELECT t.oid::regtype::text, typowner, conbin::text
        FROM pg_type AS t JOIN pg_constraint ON contypid = t.oid WHERE EXISTS (SELECT FROM written)
    ), calls (name, owner, routine) AS (
        SELECT name, owner, found[1]::oid
        FROM expressions, regexp_matches(tree, ':(?:op)?funcid (\d+)', 'g') AS found
        UNION ALL SELECT w.oid::regclass::text, relowner, tgfoid
        FROM written AS w JOIN pg_trigger ON tgrelid = w.oid AND tgenabled IN ('A', 'R')
    )
    SELECT name FROM calls JOIN pg_proc AS p ON p.oid = routine
    JOIN pg_language AS l ON l.oid = prolang
    WHERE (p.oid >= 16384 AND lanname NOT IN ('c', 'internal') OR provolatile = 'v'
        OR proname ~ '_to_xml')
    AND EXISTS (SELECT FROM pg_roles WHERE oid IN (owner, proowner) AND NOT rolsuper)";

/// Checks that there is none.
pub async fn owners_code(postgres: &mut Session) -> Outcome {
    let query = format!("WITH {TREES}, {WITH_CODE}");
    match listed(postgres.column(&query).await?.iter().map(String::as_str)) {
        none if none.is_empty() => Ok(()),
        some => refuse(format!(
            "on the way back, PostgreSQL would run code of ordinary roles as a superuser, in \
             {some}. Pass --trust-owners, or give `cutover` --no-way-back"
        )),
    }
}
