//! Tokenizes text like PostgreSQL's `default` parser: words, numbers, addresses, names of files. Of
//! words with hyphens and of URLs the parts come after the whole.

use crate::watchdog;
use crate::watchdog::Reported as _;

/// What a token is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `asciiword`
    AsciiWord,
    /// `word`
    Word,
    /// `numword`: letters and digits
    NumWord,
    /// `email`
    Email,
    /// `url`
    Url,
    /// `host`
    Host,
    /// `sfloat`: with an exponent
    Scientific,
    /// `version`
    Version,
    /// `hword_numpart`
    NumPart,
    /// `hword_part`
    Part,
    /// `hword_asciipart`
    AsciiPart,
    /// `tag`, `protocol`, `entity`: never indexed
    Markup,
    /// `numhword`
    NumCompound,
    /// `asciihword`
    AsciiCompound,
    /// `hword`
    Compound,
    /// `url_path`
    UrlPath,
    /// `file`
    File,
    /// `float`
    Float,
    /// `int`
    Int,
    /// `uint`
    Uint,
}

/// A token and its text.
pub type Token<'a> = (Kind, &'a str);

/// The tokens of a text, without what is blank.
pub fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut out = Vec::new();
    let mut at = 0;
    while let Some(next) = text[at..].chars().next() {
        watchdog::step();
        // The preceding text determines whether a sign belongs to a number.
        match token(text, at, &mut out) {
            Some(end) => at = end,
            None => at += next.len_utf8(),
        }
    }
    out
}

/// Like [`tokens`], but a Tamil word goes on after a virama. The stored lexemes of `english` and
/// `simple` end there.
pub fn tamil_tokens(text: &str) -> Vec<Token<'_>> {
    // The two characters have the same length, and the second is a mark.
    let marked = text.replace('\u{bcd}', "\u{20d0}");
    let in_text =
        |token: &str| &text[token.as_ptr().addr() - marked.as_ptr().addr()..][..token.len()];
    tokens(&marked).into_iter().map(|(kind, token)| (kind, in_text(token))).collect()
}

/// The length of the longest start of `text` whose characters are all of a kind.
fn run(text: &str, of: impl Fn(char) -> bool) -> usize {
    let length = text.find(|c| !of(c)).unwrap_or(text.len());
    watchdog::progress(length);
    length
}

fn is_word(c: char) -> bool {
    (c.is_alphanumeric() && !is_odd(c)) || is_mark(c)
}

/// Marks that are written over or under the letter before.
fn is_mark(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{36f}' | '\u{1ab0}'..='\u{1aff}' | '\u{1dc0}'..='\u{1dff}'
        | '\u{20d0}'..='\u{20ff}' | '\u{fe20}'..='\u{fe2f}')
}

/// Characters that are numbers to Unicode, and neither letters nor digits to PostgreSQL.
fn is_odd(c: char) -> bool {
    c.is_numeric() && !c.is_ascii_digit() && !c.is_alphabetic() && c.to_digit(10).is_none() && {
        // Superscripts and fractions.
        matches!(c, '\u{b2}' | '\u{b3}' | '\u{b9}' | '\u{bc}'..='\u{be}' | '\u{2070}'..='\u{218f}')
    }
}

fn digits(text: &str) -> usize {
    run(text, |c| c.is_ascii_digit())
}

/// Reads the token at an offset and returns where it ends.
fn token<'a>(text: &'a str, at: usize, out: &mut Vec<Token<'a>>) -> Option<usize> {
    let rest = &text[at..];
    let first = rest.chars().next()?;
    let in_compound = match out.last() {
        Some((Kind::AsciiPart | Kind::Part | Kind::NumPart, last)) => text[..at].ends_with(last),
        _ => false,
    };
    let mut one = |kind: Kind, length: usize| {
        out.push((kind, &rest[..length]));
        Some(at + length)
    };
    match first {
        '<' => return markup(rest).and_then(|length| one(Kind::Markup, length)),
        '&' => return entity(rest).and_then(|length| one(Kind::Markup, length)),
        '.' if at == 0 && rest.starts_with("./") => {
            return path(&rest[1..]).and_then(|length| one(Kind::File, length + 1));
        }
        '/' => return path(rest).and_then(|length| one(Kind::File, length)),
        // Behind a word with hyphens it is one more of them.
        '-' if in_compound => return None,
        '+' | '-' => {
            let (kind, length) = number(&rest[1..]).filter(|(kind, _)| *kind != Kind::Version)?;
            let kind = if kind == Kind::Uint { Kind::Int } else { kind };
            return one(kind, length + 1);
        }
        '~' if rest[1..].starts_with(|c: char| c.is_ascii_alphanumeric()) => {
            let length =
                1 + run(&rest[1..], |c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
            return one(Kind::File, length);
        }
        c if !is_word(c) || is_mark(c) => return None,
        _ => {}
    }
    if let Some(length) = protocol(rest) {
        return one(Kind::Markup, length);
    }
    if let Some(length) = email(rest) {
        return one(Kind::Email, length);
    }
    if let Some(length) = host(rest) {
        let path = url_path(&rest[length..]);
        if path > 0 {
            one(Kind::Url, length + path);
            one(Kind::Host, length);
            out.push((Kind::UrlPath, &rest[length..length + path]));
            return Some(at + length + path);
        }
        return one(Kind::Host, length);
    }
    if let Some((kind, length)) = number(rest)
        && (kind != Kind::Uint
            || !(rest[length..].starts_with(is_word) || compound(rest).is_some()))
        && !(kind == Kind::Uint && rest[length..].starts_with('/') && file(rest).is_some())
    {
        return one(kind, length);
    }
    if let Some(length) = file(rest) {
        return one(Kind::File, length);
    }
    if let Some(length) = compound(rest) {
        let whole = &rest[..length];
        out.push((class(whole, [Kind::AsciiCompound, Kind::Compound, Kind::NumCompound]), whole));
        for part in whole.split('-').reported() {
            out.push((class(part, [Kind::AsciiPart, Kind::Part, Kind::NumPart]), part));
        }
        return Some(at + length);
    }
    let length = run(rest, is_word);
    one(class(&rest[..length], [Kind::AsciiWord, Kind::Word, Kind::NumWord]), length)
}

/// Which of three kinds a word is: of ASCII letters, of letters, with digits.
fn class(word: &str, [ascii, letters, numbers]: [Kind; 3]) -> Kind {
    if word.bytes().any(|b| b.is_ascii_digit()) {
        numbers
    } else if word.is_ascii() {
        ascii
    } else {
        letters
    }
}

/// `<a href="x">`, `</p>`, `<!-- … -->`; a script with all that is in it.
fn markup(text: &str) -> Option<usize> {
    watchdog::progress(text.len());
    let inside = &text[1..];
    if inside.starts_with("!--") {
        return text.find("-->").map(|end| end + 3);
    }
    let name = inside.strip_prefix(['/', '?', '!']).unwrap_or(inside);
    let length = run(name, |c| c.is_ascii_alphanumeric() || matches!(c, '-' | ':' | '_' | '.'));
    let ends = |c: char| c.is_ascii_whitespace() || matches!(c, '>' | '/');
    if !name.starts_with(|c: char| c.is_ascii_alphabetic())
        || !name[length..].starts_with(ends)
        || (name[length..].starts_with('/') && !name[length..].starts_with("/>"))
    {
        return None;
    }
    let mut quote = None;
    for (at, c) in text.char_indices().skip(1) {
        match (quote, c) {
            (Some(open), c) if open == c => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => quote = Some(c),
            // The contents of a script or style element are not text.
            (None, '>') => {
                let inside = ["script", "style"].into_iter().find(|tag| name[..length] == **tag);
                let inside = inside.filter(|_| text[1..].starts_with(name));
                let close = inside.and_then(|tag| text[at + 1..].find(&format!("</{tag}")));
                return Some(at + 1 + close.unwrap_or(0));
            }
            (None, c) if c.is_alphanumeric() || c.is_ascii_whitespace() => {}
            (None, '=' | '-' | '_' | '#' | '/' | ':' | '.' | '&' | '?' | '%' | '~') => {}
            (None, _) => return None,
        }
    }
    None
}

fn entity(text: &str) -> Option<usize> {
    let inside = &text[1..];
    let length = match inside.strip_prefix('#') {
        Some(number) => match number.strip_prefix(['x', 'X']) {
            Some(hex) => 2 + run(hex, |c| c.is_ascii_hexdigit()),
            None => 1 + digits(number),
        },
        None if inside.starts_with(|c: char| c.is_ascii_alphabetic()) => {
            run(inside, |c| c.is_ascii_alphanumeric())
        }
        None => return None,
    };
    inside[length..].starts_with(';').then_some(length + 2)
}

fn protocol(text: &str) -> Option<usize> {
    let name = run(text, |c| c.is_ascii_alphabetic());
    (name > 0 && text[name..].starts_with("://")).then_some(name + 3)
}

/// `[0-9]+`, `1.5`, `1e5`, `1.2.3`
fn number(text: &str) -> Option<(Kind, usize)> {
    let whole = digits(text);
    if whole == 0 {
        return None;
    }
    let more = |from: usize| match text[from..].strip_prefix('.') {
        Some(rest) => Some(digits(rest)).filter(|n| *n > 0).map(|n| from + 1 + n),
        None => None,
    };
    let mut end = whole;
    let mut kind = Kind::Uint;
    if let Some(fraction) = more(whole) {
        (end, kind) = (fraction, Kind::Float);
        let mut parts = end;
        while let Some(next) = more(parts) {
            parts = next;
        }
        if parts > end {
            return Some((Kind::Version, parts));
        }
    }
    if let Some(exponent) = text[end..].strip_prefix(['e', 'E']) {
        let sign = usize::from(exponent.starts_with(['+', '-']));
        let power = digits(&exponent[sign..]);
        if power > 0 {
            return Some((Kind::Scientific, end + 1 + sign + power));
        }
    }
    Some((kind, end))
}

/// Labels between dots, the last one of letters alone.
fn host(text: &str) -> Option<usize> {
    let mut end = 0;
    let mut found = None;
    loop {
        let label = &text[end..];
        let length = run(label, |c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
        if !label.starts_with(|c: char| c.is_ascii_alphanumeric()) {
            break;
        }
        let letters = run(label, |c| c.is_ascii_alphabetic());
        let ends = !label[letters..].starts_with(|c: char| is_word(c));
        if end > 0 && letters > 1 && ends {
            found = Some(end + letters);
        }
        if !label[length..].starts_with('.') || label[..length].ends_with(['-', '_']) {
            break;
        }
        end += length + 1;
    }
    let end = found?;
    let port = text[end..].strip_prefix(':').map_or(0, digits);
    Some(if port > 0 { end + 1 + port } else { end })
}

/// What follows a host: a path, with the characters that addresses have.
fn url_path(text: &str) -> usize {
    if !text.starts_with(['/', '?']) {
        return 0;
    }
    let length = run(text, |c| {
        c.is_ascii_graphic() && !matches!(c, '"' | '<' | '>' | '\\' | '^' | '`' | '{' | '|' | '}')
    });
    if length > 1 { length } else { 0 }
}

fn email(text: &str) -> Option<usize> {
    let user = run(text, |c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'));
    if text[..user].ends_with(['-', '_', '.']) {
        return None;
    }
    let domain = text[user..].strip_prefix('@')?;
    let length = host(domain)?;
    Some(user + 1 + length)
}

/// `/usr/bin`
fn path(text: &str) -> Option<usize> {
    let length = names(text);
    (length > 1).then_some(length)
}

/// `a/b`, `x.y`
fn file(text: &str) -> Option<usize> {
    let length = names(text);
    let first = run(&text[..length], is_word);
    text[first..length].starts_with(['/', '.']).then_some(length)
}

/// Names of files and folders, to the last one that has a beginning.
fn names(text: &str) -> usize {
    let of = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '.' | '-' | '_' | '~');
    let all = &text[..run(text, of)];
    let begins = |rest: &str| {
        let rest = rest.strip_prefix(['.', '~']).unwrap_or(rest);
        rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
    };
    let ends = |(at, c): (usize, char)| {
        let rest = &all[at + 1..];
        matches!(c, '/' | '.') && !begins(rest)
    };
    all.char_indices().find(|found| ends(*found)).map_or(all.len(), |(at, _)| at)
}

/// Words with hyphens between them, of which the last is no number.
fn compound(text: &str) -> Option<usize> {
    let mut end = run(text, is_word);
    let mut last = 0;
    let letters = |word: &str| word.chars().any(|c| !c.is_ascii_digit());
    if end == 0 || !letters(&text[..end]) {
        return None;
    }
    while let Some(next) = text[end..].strip_prefix('-') {
        let length = run(next, is_word);
        if length == 0 || !letters(&next[..length]) {
            break;
        }
        end += 1 + length;
        last = end;
    }
    (last > 0).then_some(last)
}
