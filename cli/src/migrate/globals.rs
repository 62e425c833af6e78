//! What a dump of one database lacks: the roles, the locale, the settings, and the rights on it and
//! on its schema `public`.

use std::collections::BTreeMap;

use quorate_client::queries::{Row, identifier, literal};
use quorate_planner::catalog::roles::DATABASE_OWNER;

use super::SCHEMA;
use super::dump::{Section, Step};
use super::error::Outcome;
use super::servers::{Server, Session};

/// The settings of a server that decide what an application sees. The isolation level is always
/// carried, because Quorate has another default.
const DEFAULTS: &str = "
    SELECT name, CASE WHEN source IN ('user', 'database user', 'client') THEN boot_val
        ELSE reset_val END
    FROM pg_catalog.pg_settings
    WHERE name = 'default_transaction_isolation'
        OR source NOT IN ('default', 'user', 'database user', 'client') AND name IN ('TimeZone',
            'DateStyle', 'IntervalStyle', 'search_path', 'default_text_search_config',
            'bytea_output', 'extra_float_digits', 'statement_timeout', 'lock_timeout',
            'idle_in_transaction_session_timeout', 'idle_session_timeout', 'array_nulls',
            'standard_conforming_strings', 'transform_null_equals', 'xmlbinary', 'xmloption',
            'timezone_abbreviations')
        OR source NOT IN ('default', 'user', 'database user', 'client')
            AND name IN ('lc_monetary', 'lc_numeric', 'lc_time')
            AND reset_val !~ '^(C|POSIX|en_US)([.]|$)'";

const STORED_SETTINGS: &str = "
    SELECT r.rolname, s.setdatabase <> 0, unnest(s.setconfig)
    FROM pg_db_role_setting AS s LEFT JOIN pg_roles AS r ON r.oid = s.setrole
    WHERE s.setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
    ORDER BY 2";

const ROLES: &str = "
    SELECT rolname, rolconnlimit, nullif(rolvaliduntil, 'infinity'), rolsuper, rolinherit,
        rolcreaterole, rolcreatedb, rolcanlogin, rolreplication, rolbypassrls
    FROM pg_roles WHERE rolname !~ '^pg_' ORDER BY oid";

/// The last column says whether the membership has limits that only PostgreSQL 16 and later know.
const MEMBERSHIPS: &str = "
    SELECT g.rolname, m.rolname, bool_or(a.admin_option),
        bool_and(coalesce(to_jsonb(a) ->> 'set_option' = 'false'
            OR (to_jsonb(a) ->> 'inherit_option')::bool <> m.rolinherit, false))
    FROM pg_auth_members AS a JOIN pg_roles AS g ON g.oid = a.roleid
        JOIN pg_roles AS m ON m.oid = a.member
    WHERE m.rolname !~ '^pg_' GROUP BY 1, 2 ORDER BY 1, 2";

const RIGHTS: &str = "
    SELECT r.rolname, a.privilege_type, a.is_grantable
    FROM pg_database AS d, aclexplode(d.datacl) AS a LEFT JOIN pg_roles AS r ON r.oid = a.grantee
    WHERE d.datname = current_database() AND a.grantee <> d.datdba";

/// The owner of `public`, and whether its rights are those that it has in a new database here.
const PUBLIC: &str = "
    SELECT pg_get_userbyid(nspowner),
        nspacl::text = '{pg_database_owner=UC/pg_database_owner,=U/pg_database_owner}'
    FROM pg_namespace WHERE nspname = 'public'";

/// What its owner has granted to all roles. The other grants are no version's default.
const PUBLIC_RIGHTS: &str = "
    SELECT NULL, a.privilege_type, a.is_grantable FROM pg_namespace AS n, aclexplode(n.nspacl) AS a
    WHERE n.nspname = 'public' AND a.grantor = n.nspowner AND a.grantee = 0";

const DATABASE: &str = "
    SELECT datcollate, datctype, to_jsonb(d) ->> 'datlocprovider',
        coalesce(to_jsonb(d) ->> 'daticulocale', to_jsonb(d) ->> 'datlocale'),
        pg_get_userbyid(datdba), datacl IS NOT NULL, shobj_description(oid, 'pg_database')
    FROM pg_database AS d WHERE datname = current_database()";

/// How a database sorts texts.
#[derive(Debug, Clone)]
pub struct Locale {
    /// The locale's name; `None` for the order of bytes.
    pub order: Option<String>,
    /// Whether the C library sorts.
    pub is_of_libc: bool,
    /// The options of `CREATE DATABASE`.
    pub options: String,
}

/// The surroundings of the source's schema.
pub struct Globals {
    /// The locale.
    pub locale: Locale,
    /// The steps that create the roles and set up the new database.
    pub steps: Vec<Step>,
    /// The roles that lose their passwords, each with the reason.
    pub lost_passwords: Vec<(String, &'static str)>,
    /// The memberships that would give more rights in Quorate.
    pub limited_memberships: Vec<String>,
}

impl Locale {
    fn of(database: &Row) -> Self {
        let collate = database.text(0);
        let ctype = literal(database.text(1));
        let (order, options) = match database.text(2) {
            "i" => {
                let name = database.text(3);
                (name, format!("LOCALE_PROVIDER icu ICU_LOCALE {}", literal(name)))
            }
            "b" => ("C", String::from("LC_COLLATE 'C'")),
            _ => (collate, format!("LC_COLLATE {} LC_CTYPE {ctype}", literal(collate))),
        };
        let language = order.split('.').next().filter(|name| !["C", "POSIX"].contains(name));
        let is_of_libc = language.is_some() && database.text(2) != "i";
        Self { order: language.map(str::to_owned), is_of_libc, options }
    }

    /// The locale of a session's database.
    pub async fn read(session: &mut Session) -> Outcome<Self> {
        Ok(Self::of(&session.row(DATABASE).await?))
    }
}

fn step(object: String, sql: String) -> Step {
    Step { object, sql, section: Section::Roles, is_optional: false }
}

/// The value of a setting in SQL. A search path is a list of names, each with or without quotes.
fn setting_value(name: &str, value: &str) -> String {
    if name != "search_path" {
        return literal(value);
    }
    let mut is_quoted = false;
    let ends_name = |letter: char| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    };
    let schema = |written: &str| match written.trim().strip_prefix('"') {
        Some(inside) => literal(&inside.strip_suffix('"').unwrap_or(inside).replace("\"\"", "\"")),
        None => literal(&written.trim().to_ascii_lowercase()),
    };
    Vec::from_iter(value.split(ends_name).map(schema)).join(", ")
}

fn create_role(role: &Row, password: Option<&str>) -> String {
    let words =
        ["SUPERUSER", "INHERIT", "CREATEROLE", "CREATEDB", "LOGIN", "REPLICATION", "BYPASSRLS"];
    let mut sql =
        format!("CREATE ROLE {} CONNECTION LIMIT {}", identifier(role.text(0)), role.text(1));
    for (word, column) in words.into_iter().zip(3..) {
        sql.extend([if role.is_true(column) { " " } else { " NO" }, word]);
    }
    sql.extend(role.get(2).map(|until| format!(" VALID UNTIL {}", literal(until))));
    sql.extend(password.map(|verifier| format!(" PASSWORD {}", literal(verifier))));
    sql
}

/// The statements that grant rights on an object, each after a semicolon.
fn grants(rights: &[Row], object: &str) -> String {
    let grant = |right: &Row| {
        let role = right.get(0).map_or(String::from("PUBLIC"), identifier);
        let option = if right.is_true(2) { " WITH GRANT OPTION" } else { "" };
        format!("; GRANT {} ON {object} TO {role}{option}", right.text(1))
    };
    rights.iter().map(grant).collect()
}

impl Globals {
    /// A dump has only the changes to its own version's `public`. Before PostgreSQL 15, that
    /// belongs to the first superuser, and every role may create objects in it.
    async fn add_public_schema(&mut self, source: &mut Session) -> Outcome {
        let public = source.row(PUBLIC).await?;
        if let Some(owner) = public.get(0).filter(|_| !public.is_true(1)) {
            if owner != DATABASE_OWNER.1 {
                let sql = format!("ALTER SCHEMA public OWNER TO {}", identifier(owner));
                self.steps.push(step(String::from("OWNER SCHEMA public"), sql));
            }
            let mut sql = String::from("REVOKE ALL ON SCHEMA public FROM PUBLIC");
            sql += &grants(&source.rows(PUBLIC_RIGHTS).await?, "SCHEMA public");
            self.steps.push(step(String::from("ACL SCHEMA public"), sql));
        }
        Ok(())
    }

    async fn add_roles(&mut self, source: &mut Session) -> Outcome {
        let passwords = source.try_run("SELECT rolname, rolpassword FROM pg_authid").await?;
        for role in
            source.rows(ROLES).await?.iter().filter(|role| !role.text(0).starts_with(SCHEMA))
        {
            let name = role.text(0);
            let stored = passwords.iter().flatten().find(|row| row.text(0) == name);
            let stored = stored.and_then(|row| row.get(1));
            let verifier = stored.filter(|text| text.starts_with("SCRAM-SHA-256$"));
            if passwords.is_none() && role.is_true(7) {
                self.lost_passwords.push((name.to_owned(), "only a superuser can read it"));
            } else if stored != verifier {
                self.lost_passwords.push((name.to_owned(), "it is hashed with MD5"));
            }
            self.steps.push(step(format!("ROLE {name}"), create_role(role, verifier)));
        }
        for row in source.rows(MEMBERSHIPS).await? {
            let object = format!("MEMBERSHIP {} IN {}", row.text(1), row.text(0));
            let group = identifier(row.text(0));
            let member = identifier(row.text(1));
            let option = if row.is_true(2) { " WITH ADMIN OPTION" } else { "" };
            self.limited_memberships.extend(row.is_true(3).then(|| object.clone()));
            self.steps.push(step(object, format!("GRANT {group} TO {member}{option}")));
        }
        Ok(())
    }

    /// The settings of roles become those of the roles in the new database, so no other changes.
    async fn add_settings(&mut self, source: &mut Session, database: &str) -> Outcome {
        let defaults = source.server.connect_plainly().await?.rows(DEFAULTS).await?;
        let defaults = defaults.iter().map(|row| ((None, row.text(0)), row.text(1)));
        let mut values = BTreeMap::from_iter(defaults);
        let stored = source.rows(STORED_SETTINGS).await?;
        for row in &stored {
            let (name, value) = row.text(2).split_once('=').unwrap_or_default();
            values.insert((row.get(0), name), value);
        }
        // A move decides which side takes writes.
        values.remove(&(None, "default_transaction_read_only"));
        for ((role, name), value) in values {
            let parts = Vec::from_iter(name.split('.').map(identifier));
            let set = format!("SET {} TO {}", parts.join("."), setting_value(name, value));
            let (object, sql) = match role {
                None => (format!("SETTING {name}"), format!("ALTER DATABASE {database} {set}")),
                Some(role) => (
                    format!("SETTING {name} OF {role}"),
                    format!("ALTER ROLE {} IN DATABASE {database} {set}", identifier(role)),
                ),
            };
            self.steps.push(Step { is_optional: true, ..step(object, sql) });
        }
        Ok(())
    }

    /// Reads them from the source, for a new database of a name.
    pub async fn read(source: &mut Session, target: &Server) -> Outcome<Self> {
        let row = source.row(DATABASE).await?;
        let (steps, lost_passwords, limited_memberships) = Default::default();
        let mut globals =
            Self { locale: Locale::of(&row), steps, lost_passwords, limited_memberships };
        globals.add_roles(source).await?;
        let database = identifier(&target.target.database);
        let mut sql = format!("ALTER DATABASE {database} OWNER TO {}", identifier(row.text(4)));
        sql.extend(
            row.is_true(5).then(|| format!("; REVOKE ALL ON DATABASE {database} FROM PUBLIC")),
        );
        sql += &grants(&source.rows(RIGHTS).await?, &format!("DATABASE {database}"));
        sql.extend(
            row.get(6).map(|text| format!("; COMMENT ON DATABASE {database} IS {}", literal(text))),
        );
        globals.steps.push(step(String::from("DATABASE RIGHTS"), sql));
        globals.add_public_schema(source).await?;
        globals.add_settings(source, &database).await?;
        Ok(globals)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_path_stays_a_list_of_texts() {
        let value = r#""$user", Public,"a,""b",x';y"#;
        assert_eq!(setting_value("search_path", value), r#"'$user', 'public', 'a,"b', 'x'';y'"#);
        assert_eq!(setting_value("DateStyle", "ISO, MDY"), "'ISO, MDY'");
    }
}
