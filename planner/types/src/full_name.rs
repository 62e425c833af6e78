//! Schema-qualified names of tables, types and other objects.
//!
//! The catalog stores an object of schema `public` under its plain name. Any other object is stored
//! under its schema and name joined by [`BETWEEN`], which user-supplied names never contain. Such a
//! *full name* is unique across schemas, so a lookup needs no separate schema argument. Clients see
//! only the parts: [`parts`], [`sql`], [`shown`].

/// The built-in default schema.
pub const PUBLIC: &str = "public";

/// Bytes of a name; PostgreSQL cuts off what is beyond.
pub const NAME_BYTES_MAX: usize = 63;

/// The separator of schema and name: a noncharacter, which Unicode reserves for internal use.
pub const BETWEEN: char = '\u{FFFE}';

/// The separator of database and schema, for databases other than the first. Also a noncharacter.
pub const IN_DATABASE: char = '\u{FFFF}';

/// A schema of another database than the first, as the whole catalog has it.
pub fn schema_in_database(database: &str, schema: &str) -> String {
    format!("{database}{IN_DATABASE}{schema}")
}

/// The database that such a schema is in; `None`: the first.
pub fn database_of(schema: &str) -> Option<&str> {
    schema.split_once(IN_DATABASE).map(|(database, _)| database)
}

/// A schema as its own database has it.
pub fn schema_without_database(schema: &str) -> &str {
    schema.split_once(IN_DATABASE).map_or(schema, |(_, schema)| schema)
}

/// The full name in the whole catalog of an object of another database than the first.
pub fn in_database(database: &str, full: &str) -> String {
    let (schema, name) = parts(full);
    in_schema(&schema_in_database(database, schema), name)
}

/// The full name of an object as its own database has it.
pub fn without_database(full: &str) -> String {
    let (schema, name) = parts(full);
    in_schema(schema_without_database(schema), name)
}

/// The full name of an object in a schema.
pub fn in_schema(schema: &str, name: &str) -> String {
    if schema == PUBLIC { name.to_owned() } else { format!("{schema}{BETWEEN}{name}") }
}

/// Schema and name.
pub fn parts(full: &str) -> (&str, &str) {
    full.split_once(BETWEEN).unwrap_or((PUBLIC, full))
}

/// The name without the schema.
pub fn local(full: &str) -> &str {
    parts(full).1
}

/// The full name of something in the schema that another object is in.
pub fn beside(other: &str, name: &str) -> String {
    in_schema(parts(other).0, local(name))
}

/// The name with its local part changed.
pub fn map_local(full: &str, change: impl FnOnce(&str) -> String) -> String {
    let (schema, name) = parts(full);
    in_schema(schema, &change(name))
}

/// A name as SQL text has it: quoted where it must be, and with the schema unless that is `public`.
pub fn sql(full: &str) -> String {
    let one = |name: &str| {
        let plain = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
            && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
        if plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
    };
    match full.split_once(BETWEEN) {
        Some((schema, name)) => {
            let schema: Vec<String> = schema.split(IN_DATABASE).map(one).collect();
            format!("{}.{}", schema.join("."), one(name))
        }
        None => one(full),
    }
}

/// A name as SQL text, always with its schema.
pub fn sql_with_schema(full: &str) -> String {
    match full.contains(BETWEEN) {
        true => sql(full),
        false => format!("{PUBLIC}.{}", sql(full)),
    }
}

/// A name for display: its parts joined by dots, without quotes.
pub fn plain(full: &str) -> String {
    full.replace([BETWEEN, IN_DATABASE], ".")
}

/// A message as clients see it: without the schemas of objects.
pub fn shown(message: String) -> String {
    if let Some((before, after)) = message.split_once(IN_DATABASE) {
        // A session belongs to one database, so messages never name the database.
        let from = before.rfind(['"', ' ', '(', '\'']).map_or(0, |at| at + 1);
        let public = format!("{PUBLIC}{BETWEEN}");
        let after = after.strip_prefix(&public).unwrap_or(after);
        return shown(format!("{}{after}", &before[..from]));
    }
    if !message.contains(BETWEEN) {
        return message;
    }

    let mut out = String::with_capacity(message.len());
    let mut texts = message.split(BETWEEN).peekable();
    let mut quoted = false;
    while let Some(text) = texts.next() {
        quoted ^= text.matches('"').count() % 2 == 1;
        let before = |c: char| if quoted { c == '"' } else { matches!(c, ' ' | '(' | '\'') };
        let schema = match texts.peek() {
            Some(_) => text.rfind(before).map_or(0, |at| at + 1),
            None => text.len(),
        };
        out.push_str(&text[..schema]);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_names_are_taken_apart_again() {
        for (schema, name, text) in
            [("public", "t", "t"), ("app", "t", "app.t"), ("A b", "x\"y", "\"A b\".\"x\"\"y\"")]
        {
            let full = in_schema(schema, name);
            assert_eq!(parts(&full), (schema, name));
            assert_eq!(sql(&full), text);
            assert_eq!(beside(&full, "u"), in_schema(schema, "u"));
        }
        assert_eq!(sql_with_schema("t"), "public.t");
    }

    #[test]
    fn messages_have_no_character_that_is_none() {
        let (a, b) = (in_schema("app", "a"), in_schema("my app", "b"));
        let shown = |text: String| shown(text);
        assert_eq!(
            crate::error::SqlError::undefined_relation(&a).message,
            "relation \"app.a\" does not exist"
        );
        assert_eq!(shown(format!("null in \"{a}\", then {a}")), "null in \"a\", then a");
        assert_eq!(shown(format!("\"{b}\"")), "\"b\"");
        let (a, t) = (in_database("shop", &a), in_database("shop", "t"));
        assert_eq!(shown(format!("null in \"{a}\" or \"{t}\"")), "null in \"a\" or \"t\"");
        assert_eq!((without_database(&t), sql(&t)), ("t".into(), "shop.public.t".into()));
    }
}
