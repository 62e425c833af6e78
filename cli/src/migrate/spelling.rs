//! Tells whether two definitions differ only in what PostgreSQL adds when it prints one.
//!
//! A dump spells out the casts between the types of texts and those of literals, and names the
//! columns of each branch of a set operation. The same statement, as an operator types it, has
//! neither.

/// The types between which PostgreSQL converts by itself, and without a change of the value.
const TEXT_TYPES: [&[&str]; 2] = [&["text"], &["character", "varying"]];

/// Words, quoted texts and single symbols.
fn tokens(mut text: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start();
        let length = match text.chars().next() {
            None => return tokens,
            Some(quote @ ('\'' | '"')) => text[1..].find(quote).map_or(text.len(), |end| end + 2),
            Some(first) if is_word(first) => text.find(|c| !is_word(c)).unwrap_or(text.len()),
            Some(first) => first.len_utf8(),
        };
        let (token, rest) = text.split_at(length);
        tokens.push(token);
        text = rest;
    }
}

/// The number of tokens of a cast to a type of texts without a length, at the start of some.
fn text_cast(tokens: &[&str]) -> Option<usize> {
    let rest = tokens.strip_prefix(&[":", ":"])?;
    let rest = TEXT_TYPES.iter().find_map(|name| rest.strip_prefix(*name))?;
    let rest = rest.strip_prefix(&["[", "]"]).unwrap_or(rest);
    (rest.first() != Some(&"(")).then_some(tokens.len() - rest.len())
}

/// Removes the parentheses that end `kept`, unless they are those of a call.
fn unwrap_operand(kept: &mut Vec<&str>) {
    let mut depth = 0;
    let opening = kept.iter().rposition(|token| {
        depth += i32::from(*token == ")") - i32::from(*token == "(");
        depth == 0
    });
    let Some(opening) = opening.filter(|at| kept[*at] == "(") else { return };
    // The printer writes keywords in capitals, and the names of functions in small letters.
    let is_call = kept[..opening]
        .last()
        .is_some_and(|name| name.starts_with('"') || name.contains(|c: char| c.is_lowercase()));
    if !is_call {
        kept.pop();
        kept.remove(opening);
    }
}

fn essentials(definition: &str) -> Vec<&str> {
    let all = tokens(definition);
    let mut rest = &all[..];
    let mut kept = Vec::new();
    let mut is_later_branch = false;
    while let [token, after @ ..] = rest {
        is_later_branch |= ["UNION", "INTERSECT", "EXCEPT"].contains(token);
        rest = if let Some(length) = text_cast(rest) {
            unwrap_operand(&mut kept);
            &rest[length..]
        } else if is_later_branch && matches!(rest, ["AS", _] | ["AS", _, "," | "FROM" | ";", ..]) {
            &rest[2..]
        } else {
            kept.push(*token);
            after
        };
    }
    if kept.ends_with(&["DEFAULT", "NULL"]) {
        kept.truncate(kept.len() - 2);
    }
    kept
}

/// Whether a definition from a dump and one that was typed mean the same.
pub fn is_same(dumped: &str, typed: &str) -> bool {
    dumped == typed || essentials(dumped) == essentials(typed)
}

#[cfg(test)]
mod tests {
    use super::is_same;

    #[test]
    fn only_what_a_dump_adds_is_ignored() {
        assert!(is_same("((s)::text = CURRENT_USER)", "(s = CURRENT_USER)"));
        assert!(is_same("(lower((s)::text) = 'a'::text)", "(lower(s) = 'a')"));
        assert!(is_same("(lower(s)::text = t)", "(lower(s) = t)"));
        assert!(is_same("text DEFAULT NULL::character varying", "text"));
        let union =
            |first: &str, second: &str| format!("SELECT {first} UNION SELECT {second} FROM u");
        assert!(is_same(&union("a AS k", "NULL::text AS k"), &union("a AS k", "NULL AS \"?\"")));

        assert!(!is_same(&union("a AS k", "b"), &union("a AS l", "b")));
        assert!(!is_same("((a)::numeric / b)", "(a / b)"));
        assert!(!is_same("(s)::character varying(3)", "s"));
        assert!(!is_same("s = 'a::text'", "s = 'a'") && !is_same("s = 'a b'", "s = 'a  b'"));
        assert!(!is_same("(a + b) * c", "a + (b * c)"));
    }
}
