//! Compares the schemas of both sides.
//!
//! The two servers print some definitions differently. So the source's dump is replayed in a
//! temporary cluster, which shows what Quorate should have. That is needed only if a definition
//! has changed on either side since they last agreed.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::queries::literal;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::args::matches;
use super::error::{MigrateError, Outcome, refuse};
use super::inventory::USER_RELATIONS;
use super::schema::listed;
use super::servers::{Session, Side};
use super::state::Move;
use super::{check, spelling};
use crate::output::say;

/// The length at which a definition is cut off in a message.
const SHOWN_CHARACTERS: usize = 400;

/// The definition of each object, by its kind and its name.
pub type Definitions = BTreeMap<String, String>;

/// The digests of each side's definitions when the sides last agreed.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Agreed {
    postgres: BTreeMap<String, u64>,
    quorate: BTreeMap<String, u64>,
}

/// The expression for an owner and its grants to others. All superusers count as one owner.
fn rights(acl: &str, owner: &str) -> String {
    format!(
        "concat_ws(', ',
            (SELECT 'owned by ' || rolname FROM pg_roles WHERE oid = {owner} AND NOT rolsuper),
            (SELECT string_agg(DISTINCT granted, ', ' ORDER BY granted) FROM (
                SELECT concat(privilege_type, CASE WHEN is_grantable THEN '*' END, ' to ',
                    CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE pg_get_userbyid(grantee)::text END
                ) AS granted
                FROM aclexplode({acl}) WHERE grantee <> {owner}) AS grants
             WHERE granted !~ ' to quorate_migrate'))"
    )
}

fn queries() -> String {
    let lines = include_str!("definitions.sql").split_inclusive('\n');
    let text = String::from_iter(lines.filter(|line| !line.starts_with("--")));
    let mut sql = text.replace("{RELATIONS}", USER_RELATIONS);
    while let Some((before, rest)) = sql.split_once("{RIGHTS(")
        && let Some((arguments, after)) = rest.split_once(")}")
        && let Some((acl, owner)) = arguments.rsplit_once(", ")
    {
        sql = format!("{before}{}{after}", rights(acl, owner));
    }
    sql
}

/// The definitions of a session's database.
pub async fn read(session: &mut Session) -> Outcome<Definitions> {
    let rows = session.rows(&queries()).await?;
    Ok(rows.iter().map(|row| (row.text(0).to_owned(), row.text(1).to_owned())).collect())
}

fn digests(all: &Definitions) -> BTreeMap<String, u64> {
    let digest =
        |text| u64::from_le_bytes(Sha256::digest(text).first_chunk().copied().unwrap_or_default());
    all.iter().map(|(object, text)| (object.clone(), digest(text))).collect()
}

impl Agreed {
    /// The objects that have changed on either side until a later moment.
    fn changed<'a>(&'a self, later: &'a Self) -> BTreeSet<&'a str> {
        let sides = [(&self.postgres, &later.postgres), (&self.quorate, &later.quorate)];
        let changed = sides.into_iter().flat_map(|(then, now)| {
            then.keys()
                .chain(now.keys())
                .filter(move |object| then.get(*object) != now.get(*object))
        });
        changed.map(String::as_str).collect()
    }
}

fn shown(definition: Option<&String>) -> String {
    let words = definition.map(|text| Vec::from_iter(text.split_whitespace()).join(" "));
    match words.as_deref() {
        None => String::from("missing"),
        Some("") => String::from("(nothing special)"),
        Some(words) => words.chars().filter(|c| !c.is_control()).take(SHOWN_CHARACTERS).collect(),
    }
}

impl Move {
    async fn agreed(&mut self) -> Outcome<Option<Agreed>> {
        if self.quorate.row("SELECT to_regclass('quorate_migrate.agreed')").await?.get(0).is_none()
        {
            return Ok(None);
        }
        let row = self.quorate.row("SELECT digests FROM quorate_migrate.agreed").await?;
        Ok(serde_json::from_str(row.text(0)).ok())
    }

    async fn store_agreed(&mut self, agreed: &Agreed) -> Outcome {
        let json = serde_json::to_string(agreed);
        let json = literal(&json.map_err(|error| MigrateError::Refused(error.to_string()))?);
        let create = "CREATE UNLOGGED TABLE IF NOT EXISTS quorate_migrate.agreed (digests text)";
        self.quorate.run(create).await?;
        let insert = format!("INSERT INTO quorate_migrate.agreed VALUES ({json})");
        self.quorate.run(&format!("DELETE FROM quorate_migrate.agreed; {insert}")).await
    }

    /// Records that Quorate's present schema is the one for the source's. What the operator has
    /// changed during the copy counts as intended.
    pub async fn agree(&mut self, source: &Definitions) -> Outcome {
        let quorate = digests(&read(&mut self.quorate).await?);
        self.store_agreed(&Agreed { postgres: digests(source), quorate }).await
    }

    /// Checks that Quorate has the definitions of the source.
    pub async fn check_definitions(&mut self) -> Outcome {
        let source = read(&mut self.postgres).await?;
        let found = read(&mut self.quorate).await?;
        let now = Agreed { postgres: digests(&source), quorate: digests(&found) };
        // There is no record if the source's schema has changed during the copy.
        let earlier = self.agreed().await?;
        let then =
            earlier.unwrap_or_else(|| Agreed { quorate: digests(&found), ..Agreed::default() });
        if then == now {
            return Ok(());
        }
        let options = self.with_left_out().await?;
        let accepted = &self.options.accept;
        let wanted = check::definitions_in_quorate(&mut self.postgres, &options, accepted).await?;
        let differs = |object: &&str| match (wanted.get(*object), found.get(*object)) {
            // A dump has the text of a routine as it was typed.
            (Some(wanted), found) if object.starts_with("FUNCTION ") => Some(wanted) != found,
            (Some(wanted), found) => found.is_none_or(|found| !spelling::is_same(wanted, found)),
            // The operator has left it out, and may have replaced it.
            (None, _) if source.contains_key(*object) => false,
            (None, Some(_)) if then.postgres.contains_key(*object) => true,
            // The side that follows may have more, and either may have more plain indexes.
            (None, Some(added)) => {
                self.state.leader == Side::Quorate && !added.starts_with("CREATE INDEX ")
            }
            (None, None) => false,
        };
        let mut differing = Vec::from_iter(then.changed(&now).into_iter().filter(differs));
        differing.retain(|object| !matches(&self.options.accept, object));
        for object in &differing {
            let [there, here] = [&wanted, &found].map(|all| shown(all.get(*object)));
            say!("{object}: DIFFERS\n  in PostgreSQL: {there}\n  in Quorate: {here}");
        }
        if !differing.is_empty() {
            return refuse(format!(
                "the two sides have other definitions of {}. Make them equal, and run `follow \
                 --accept-schema`. Pass --accept for a difference that you intend.",
                listed(differing)
            ));
        }
        if self.is_locked { self.store_agreed(&now).await } else { Ok(()) }
    }
}
