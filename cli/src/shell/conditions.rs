//! `\if`, `\elif`, `\else` and `\endif`.

use super::splitter::Splitter;

/// One `\if` that has not ended.
#[derive(Debug)]
struct Block {
    /// Whether the present branch runs.
    runs: bool,
    /// Whether no later branch may run.
    is_decided: bool,
    has_else: bool,
}

/// The open blocks of one input, the innermost last.
#[derive(Debug, Default)]
pub struct Conditions {
    blocks: Vec<Block>,
    /// Follows the quotes of the lines that are skipped.
    pub skipped: Splitter,
}

/// A truth value as psql reads it: any beginning of its word that is not ambiguous.
fn truth(text: &str) -> Option<bool> {
    let text = text.to_lowercase();
    let is_one_of = |words: [&str; 4]| words.iter().any(|word| word.starts_with(&text));
    let is_true = is_one_of(["true", "yes", "on", "1"]);
    (is_true != is_one_of(["false", "no", "off", "0"])).then_some(is_true)
}

/// The commands in a text that follows a backslash. Another backslash outside quotes begins a new
/// command if that or the one before it is a conditional one.
pub fn commands_in(text: &str) -> Vec<&str> {
    let is_conditional =
        |command: &str| command.split_whitespace().next().is_some_and(Conditions::has_command);
    let mut commands = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;
    for (at, c) in text.char_indices() {
        is_quoted ^= c == '\'';
        let follows = || is_conditional(&text[start..at]) || is_conditional(&text[at + 1..]);
        if c == '\\' && !is_quoted && follows() {
            commands.push(&text[start..at]);
            start = at + 1;
        }
    }
    commands.push(&text[start..]);
    commands
}

impl Conditions {
    /// Whether a command is one of the four.
    pub fn has_command(name: &str) -> bool {
        matches!(name, "if" | "elif" | "else" | "endif")
    }

    /// Whether statements and other commands are skipped now.
    pub fn skips(&self) -> bool {
        self.blocks.last().is_some_and(|block| !block.runs)
    }

    /// Leaves the innermost block, and returns whether there was one.
    pub fn leave(&mut self) -> bool {
        self.blocks.pop().is_some()
    }

    /// Carries out one of the four commands. An invalid condition is an error, and false.
    pub fn run(&mut self, name: &str, condition: &str) -> Result<(), String> {
        self.skipped.take();
        if name == "if" {
            self.blocks.push(Block { runs: false, is_decided: self.skips(), has_else: false });
        }
        let block = self.blocks.last_mut().ok_or_else(|| format!("\\{name}: no matching \\if"))?;
        if name == "endif" {
            self.blocks.pop();
            return Ok(());
        }
        if block.has_else {
            return Err(format!("\\{name}: cannot occur after \\else"));
        }
        block.has_else = name == "else";
        let holds = match block.is_decided || block.has_else {
            true => Some(!block.is_decided),
            false => truth(condition),
        };
        block.runs = holds == Some(true);
        block.is_decided |= block.runs;
        holds.map(drop).ok_or_else(|| {
            format!(
                "unrecognized value \"{condition}\" for \"\\{name} expression\": Boolean expected"
            )
        })
    }
}
