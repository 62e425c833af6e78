//! `\h`: the syntax of statements. That of Quorate's own comes from the manual.

use std::collections::BTreeSet;
use std::sync::LazyLock;

const OWN: &str = include_str!("../../../docs/reference/statements.md");
const OF_POSTGRES: &str = include_str!("syntax.txt");
const POSTGRES_MANUAL: &str = "https://www.postgresql.org/docs/15/sql-commands.html";
const LINE_MAX: usize = 78;

/// One form of a statement.
struct Form {
    syntax: String,
    /// The keywords that it begins with, each with its alternatives.
    head: Vec<Vec<&'static str>>,
    is_own: bool,
}

fn is_keyword(word: &str) -> bool {
    word.len() > 1 && word.bytes().all(|b| b.is_ascii_uppercase() || b == b'_')
}

fn head(line: &'static str) -> Vec<Vec<&'static str>> {
    let mut head = Vec::new();
    let mut words = line.split_whitespace();
    while let Some(word) = words.next() {
        match word {
            "{" => {
                let inside = Vec::from_iter(words.by_ref().take_while(|word| *word != "}"));
                let firsts =
                    inside.split(|word| *word == "|").filter_map(|one| one.first().copied());
                head.push(firsts.filter(|word| is_keyword(word)).collect());
            }
            // What is optional is not needed to name the statement.
            _ if word.starts_with('[') && head.len() == 1 && head[0] == ["CREATE"] => {
                let _ = word.ends_with(']') || words.any(|word| word.ends_with(']'));
            }
            _ if is_keyword(word) => head.push(vec![word]),
            _ => break,
        }
    }
    head.retain(|words| !words.is_empty());
    head
}

/// An indented line continues the one before it.
static FORMS: LazyLock<Vec<Form>> = LazyLock::new(|| {
    let blocks = OWN.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix('\n'));
    let lines = blocks.flat_map(str::lines).map(|line| (line, true));
    let mut forms: Vec<Form> = Vec::new();
    for (line, is_own) in OF_POSTGRES.lines().map(|line| (line, false)).chain(lines) {
        match forms.last_mut() {
            Some(form) if line.starts_with(' ') => form.syntax += &format!("\n{line}"),
            _ => forms.push(Form { syntax: line.to_owned(), head: head(line), is_own }),
        }
    }
    forms.retain(|form| !form.head.is_empty());
    forms
});

impl Form {
    fn begins_with(&self, words: &[String]) -> bool {
        let fits = |(word, all): (&String, &Vec<&str>)| all.contains(&word.as_str());
        words.len() <= self.head.len() && words.iter().zip(&self.head).all(fits)
    }
}

/// The keywords that can follow the first ones of a statement, which are in upper case.
pub fn next_words(words: &[String]) -> BTreeSet<&'static str> {
    let forms = FORMS.iter().filter(|form| form.begins_with(words));
    forms.filter_map(|form| form.head.get(words.len())).flatten().copied().collect()
}

/// The keywords of all statements.
pub fn keywords() -> impl Iterator<Item = &'static str> {
    let words = |form: &'static Form| form.syntax.split(|c: char| !c.is_alphanumeric() && c != '_');
    FORMS.iter().flat_map(words).filter(|word| is_keyword(word))
}

fn overview() -> String {
    let mut text = String::from("\\h NAME shows the syntax of the statements that begin with:\n ");
    let mut width = 1;
    for word in next_words(&[]) {
        width += 1 + word.len();
        if width > LINE_MAX {
            text += "\n ";
            width = 2 + word.len();
        }
        text += &format!(" {word}");
    }
    text + "\n"
}

/// The help for the statements that begin with some words, or else with the first of them.
pub fn about(topic: &str) -> Option<String> {
    let words = Vec::from_iter(topic.split_whitespace().map(str::to_uppercase));
    if words.is_empty() {
        return Some(overview());
    }
    let matching =
        |count| Vec::from_iter(FORMS.iter().filter(|of| of.begins_with(&words[..count])));
    let forms = (1..=words.len()).rev().map(matching).find(|forms| !forms.is_empty())?;
    let mut text = String::from_iter(forms.iter().map(|form| format!("{}\n", form.syntax)));
    if forms.iter().any(|form| !form.is_own) {
        text += &format!("\nThese are the common forms. All are in {POSTGRES_MANUAL}\n");
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_finds_the_statements_of_both_manuals() {
        let text = about("alter table t").unwrap();
        assert!(text.contains("ADD [COLUMN]") && text.contains("SPLIT AT"), "{text}");
        assert!(!text.contains("ALTER RANGE"), "{text}");
        assert_eq!(about("drain").as_deref(), Some("DRAIN NODE node\n"));
        assert!(about("create index").unwrap().starts_with("CREATE [UNIQUE] INDEX"));
        assert!(about("create schedule").unwrap().contains("\n    RECURRING"));
        assert!(about("").unwrap().contains(" REBALANCE "));
        assert_eq!(about("nothing"), None);
    }
}
