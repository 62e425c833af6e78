//! `JSON_TABLE` as a lateral subquery: a row for each item of the path, joined with the rows of its
//! nested paths. sqlparser has no hook for a table, so this rewrites tokens.

use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::templates::{Tokens, end_of, filled};
use crate::tokens::{is_word, word};

/// How deep `NESTED` may go.
const DEPTH_MAX: usize = 16;
/// The most tokens of the variables. Each column gets a copy, so tables in them would grow
/// exponentially.
const VARIABLE_TOKENS_MAX: usize = 256;
/// The words that may follow the type of a column.
const AFTER_TYPE: &str =
    "path exists format with without keep omit error null empty default true false unknown";

type Slice<'t> = &'t [TokenWithSpan];

/// Takes the tokens before the first one outside brackets at which `ends` holds.
fn until<'t>(rest: &mut Slice<'t>, ends: impl Fn(Slice<'t>) -> bool) -> Slice<'t> {
    let all = *rest;
    let (taken, left) = all.split_at(end_of(all, |at| ends(&all[at..])));
    *rest = left;
    taken
}

fn take(rest: &mut Slice<'_>, words: &str) -> bool {
    let is_next = words.split(' ').zip(0..).all(|(word, at)| is_word(rest.get(at), word));
    *rest = &rest[if is_next { words.split(' ').count() } else { 0 }..];
    is_next
}

fn is_comma(rest: Slice<'_>) -> bool {
    rest[0].token == Token::Comma
}

fn is_columns(rest: Slice<'_>) -> bool {
    is_word(rest.first(), "columns") && rest.get(1).is_some_and(|next| next.token == Token::LParen)
}

/// Takes a path of rows, whose name is of no use here.
fn path<'t>(rest: &mut Slice<'t>) -> Slice<'t> {
    let ends = |rest: Slice<'_>| ["as", "passing"].iter().any(|word| is_word(rest.first(), word));
    let path = until(rest, |rest| ends(rest) || is_columns(rest));
    if take(rest, "as") {
        rest.split_off_first();
    }
    path
}

/// Takes `COLUMNS (…)`, and returns what is between the brackets.
fn columns<'t>(rest: &mut Slice<'t>) -> Option<Slice<'t>> {
    *rest = rest.get(2..).filter(|_| is_columns(rest))?;
    let list = until(rest, |_| false);
    rest.split_off_first().map(|_| list)
}

/// What all paths of a table share.
struct Table<'t> {
    span: Span,
    /// The clause `PASSING`, or nothing.
    variables: Slice<'t>,
    /// `ERROR ON ERROR`
    is_strict: bool,
    /// The names of the columns so far. The inner queries know them by their numbers, so that no
    /// name hides one that a variable uses.
    names: Vec<&'t TokenWithSpan>,
}

impl<'t> Table<'t> {
    /// The value of a column, for the items with an alias.
    fn column(&mut self, mut rest: Slice<'t>, alias: &str) -> Option<Tokens> {
        let name = rest.split_off_first()?;
        let Token::Word(written) = &name.token else { return None };
        self.names.push(name);
        if take(&mut rest, "for ordinality") {
            let place = format!("CAST({alias}.\"JSON place\" AS integer)");
            return rest.is_empty().then(|| filled(&place, self.span, &[]));
        }
        let member = word(name).unwrap_or_else(|| written.value.clone());
        let member = format!("$.\"{}\"", member.replace('\\', "\\\\").replace('"', "\\\""));
        let usual_path = [TokenWithSpan::new(Token::SingleQuotedString(member), name.span)];
        let is_one_of = |words: &str, rest: Slice<'_>| {
            words.split(' ').any(|word| is_word(rest.first(), word))
                && !is_word(rest.get(1), "time")
        };
        let whole = rest.len();
        let ty = until(&mut rest, |rest| rest.len() < whole && is_one_of(AFTER_TYPE, rest));
        let is_test = take(&mut rest, "exists");
        let is_formatted = take(&mut rest, "format json");
        let path = match take(&mut rest, "path") {
            true => until(&mut rest, |rest| is_one_of(AFTER_TYPE, rest)),
            false => &usual_path,
        };
        let is_query = is_formatted || is_one_of("with without keep omit", rest);
        let name = if is_query { "json_query" } else { "pg_json_column" };
        let item = format!("{alias}.\"JSON item\"");
        Some(match is_test {
            true => {
                let form = format!("CAST(json_exists({item}, ? ? ?) AS ?)");
                filled(&form, self.span, &[path, self.variables, rest, ty])
            }
            false => {
                let form = format!("{name}({item}, ? ? RETURNING ? ?)");
                filled(&form, self.span, &[path, self.variables, ty, rest])
            }
        })
    }

    /// The query for a list of columns. Those of nested paths come last.
    fn rows(
        &mut self,
        source: [Slice<'_>; 2],
        mut list: Slice<'t>,
        depth: usize,
    ) -> Option<Tokens> {
        (depth < DEPTH_MAX).then_some(())?;
        let span = self.span;
        let alias = format!("json_items_{depth}");
        let first = self.names.len();
        let mut values = Vec::new();
        let mut nested_paths = Vec::new();
        while !list.is_empty() {
            let mut entry = until(&mut list, is_comma);
            list.split_off_first();
            let is_name = matches!(entry.get(1)?.token, Token::Word(_));
            match (!is_name || is_word(entry.get(1), "path")) && take(&mut entry, "nested") {
                true => nested_paths.push(entry),
                false => values.push(self.column(entry, &alias)?),
            }
        }
        let item = filled(&format!("{alias}.\"JSON item\""), span, &[]);
        let mut nested = Vec::new();
        for (number, mut entry) in nested_paths.into_iter().enumerate() {
            take(&mut entry, "path");
            let path = path(&mut entry);
            let list = columns(&mut entry).filter(|_| entry.is_empty())?;
            let rows = self.rows([&item, path], list, depth + 1)?;
            // The rows of one path have NULL in the columns of the others.
            let form = match number {
                0 => String::from("? (?) AS json_0"),
                _ => format!("? FULL JOIN (?) AS json_{number} ON false"),
            };
            nested = filled(&form, span, &[&nested, &rows]);
        }
        let mut values = values.into_iter();
        let outputs = (first..self.names.len()).map(|number| {
            let inner = filled(&format!("\"JSON {number}\""), span, &[]);
            let value = values.next().unwrap_or_else(|| filled("json_nested.?", span, &[&inner]));
            let name = if depth == 0 { std::slice::from_ref(self.names[number]) } else { &inner };
            filled("? AS ?", span, &[&value, name])
        });
        let outputs = Vec::from_iter(outputs).join(&TokenWithSpan::new(Token::Comma, span));
        // After an error that is not raised, the path has found nothing.
        let text = format!(
            "SELECT ? FROM pg_catalog.jsonb_array_elements(json_query(?, ? ? WITH WRAPPER {})) \
             WITH ORDINALITY AS {alias} (\"JSON item\", \"JSON place\")",
            if self.is_strict { "ERROR ON ERROR" } else { "" }
        );
        let mut rows = filled(&text, span, &[&outputs, source[0], source[1], self.variables]);
        if !nested.is_empty() {
            let join = "LEFT JOIN LATERAL (SELECT * FROM ?) AS json_nested ON true";
            rows.extend(filled(join, span, &[&nested]));
        }
        (!outputs.is_empty()).then_some(rows)
    }
}

fn subquery(mut rest: Slice<'_>, span: Span) -> Option<Tokens> {
    let document = until(&mut rest, is_comma);
    rest.split_off_first()?;
    let path = path(&mut rest);
    let variables = until(&mut rest, is_columns);
    let list = columns(&mut rest).filter(|_| variables.len() <= VARIABLE_TOKENS_MAX)?;
    let is_strict = take(&mut rest, "error on error");
    let _ =
        is_strict || take(&mut rest, "empty on error") || take(&mut rest, "empty array on error");
    let mut table = Table { span, variables, is_strict, names: Vec::new() };
    let rows = table.rows([document, path], list, 0)?;
    rest.is_empty().then(|| filled("LATERAL (?)", span, &[&rows]))
}

/// Rewrites the `JSON_TABLE` at a place after the first, unless it is a call of a user's function.
pub(crate) fn spell(tokens: &mut Tokens, at: usize) {
    let is_qualified = tokens[at - 1].token == Token::Period;
    if is_qualified || tokens.get(at + 1).is_none_or(|next| next.token != Token::LParen) {
        return;
    }
    let end = at + 2 + end_of(&tokens[at + 2..], |_| false);
    if let Some(spelled) =
        subquery(&tokens[at + 2..end], tokens[at].span).filter(|_| end < tokens.len())
    {
        // The spelling begins with this word.
        let has_lateral = is_word(tokens.get(at - 1), "lateral");
        tokens.splice(at - usize::from(has_lateral)..=end, spelled);
    }
}
