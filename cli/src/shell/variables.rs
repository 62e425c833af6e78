//! Variables of the shell: `\set`, `-v`, and `:name` in statements.

use std::collections::BTreeMap;

/// The variables by name.
pub type Variables = BTreeMap<String, String>;

/// Variables that change how psql runs statements, each with its neutral value.
const OF_PSQL: [(&str, &[&str]); 4] = [
    ("AUTOCOMMIT", &["on", "true", "yes", "1"]),
    ("ON_ERROR_ROLLBACK", &["off", "false", "no", "0", ""]),
    ("SINGLELINE", &["off", "false", "no", "0", ""]),
    ("SINGLESTEP", &["off", "false", "no", "0", ""]),
];

/// Whether this shell does what psql does with a variable of this value.
pub fn is_known(name: &str, value: &str) -> bool {
    let special = OF_PSQL.iter().find(|(special, _)| *special == name);
    special.is_none_or(|(_, kept)| kept.contains(&value.to_lowercase().as_str()))
}

/// Reads `:name`, `:'name'`, `:"name"` or `:{?name}` at the beginning of a text: its length, and
/// what stands for it. `None` if it is something else, or no variable has that name.
pub fn read(text: &str, variables: &Variables) -> Option<(usize, String)> {
    let rest = text.strip_prefix(':')?;
    if let Some((name, _)) = rest.strip_prefix("{?").and_then(|rest| rest.split_once('}')) {
        let is_set = if variables.contains_key(name) { "TRUE" } else { "FALSE" };
        return Some((4 + name.len(), is_set.to_owned()));
    }
    let quote = rest.chars().next().filter(|c| matches!(c, '\'' | '"'));
    let rest = &rest[quote.map_or(0, char::len_utf8)..];
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let name = &rest[..rest.find(|c| !is_word(c)).unwrap_or(rest.len())];
    let value = variables.get(name)?;
    let Some(quote) = quote else { return Some((1 + name.len(), value.clone())) };
    rest[name.len()..].starts_with(quote).then(|| {
        let doubled = value.replace(quote, &format!("{quote}{quote}"));
        let escaped = quote == '\'' && value.contains('\\');
        let (mark, doubled) = match escaped {
            true => (" E", doubled.replace('\\', "\\\\")),
            false => ("", doubled),
        };
        (3 + name.len(), format!("{mark}{quote}{doubled}{quote}"))
    })
}

/// The words of a backslash command's argument: a word may be quoted, and a variable may stand in
/// it.
pub fn words(text: &str, variables: &Variables) -> Vec<String> {
    let (mut words, mut word, mut quoted, mut at) = (Vec::new(), None::<String>, false, 0);
    while let Some(c) = text[at..].chars().next() {
        let rest = &text[at..];
        let known = if quoted { None } else { read(rest, variables) };
        if let Some((length, value)) = known {
            word.get_or_insert_default().push_str(value.trim_start());
            at += length;
            continue;
        }
        at += c.len_utf8();
        match c {
            '\'' if quoted && rest.starts_with("''") => {
                word.get_or_insert_default().push('\'');
                at += 1;
            }
            '\'' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            '\\' if quoted && rest.len() > 1 => {
                let escaped = rest[1..].chars().next().unwrap_or('\\');
                let escaped = match escaped {
                    'n' => '\n',
                    't' => '\t',
                    'r' => '\r',
                    other => other,
                };
                word.get_or_insert_default().push(escaped);
                at += rest[1..].chars().next().map_or(0, char::len_utf8);
            }
            c if c.is_whitespace() && !quoted => words.extend(word.take()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_words() {
        let variables = Variables::from([("v".to_owned(), "a b".to_owned())]);
        for (text, want) in [
            ("", vec![]),
            ("a  b", vec!["a", "b"]),
            ("'it''s here' :v x:v", vec!["it's here", "a b", "xa b"]),
            ("'a\\tb' '' ':v'", vec!["a\tb", "", ":v"]),
            (":'v' :none", vec!["'a b'", ":none"]),
        ] {
            assert_eq!(words(text, &variables), want, "{text}");
        }
    }

    #[test]
    fn variables_stand_for_their_values() {
        let values = [("a", "1"), ("t", "it's"), ("b", "x\\y")];
        let variables = values.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let found = |text| read(text, &variables);
        let some = |length, value: &str| Some((length, value.to_owned()));
        assert_eq!(found(":a + 1"), some(2, "1"));
        assert_eq!(found(":'t';"), some(4, "'it''s'"));
        assert_eq!(found(":\"t\""), some(4, "\"it's\""));
        assert_eq!(found(":'b'"), some(4, " E'x\\\\y'"));
        for text in [":none", "::a", ":'a", ":", ":a1", "a"] {
            assert_eq!(found(text), None, "{text}");
        }
    }

    #[test]
    fn what_would_change_statements_is_not_taken_in_silence() {
        assert!(is_known("AUTOCOMMIT", "on") && !is_known("AUTOCOMMIT", "off"));
        assert!(is_known("anything", "off") && !is_known("ON_ERROR_ROLLBACK", "interactive"));
    }
}
