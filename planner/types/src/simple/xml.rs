//! `xml`: a document or a fragment, kept as the text that was given.
//!
//! The parser reads no file and no address, and it limits how far entities expand.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use uppsala::{Document, NodeId, NodeKind, Parser};

use super::{Functions, Io, Kind, Order, Record, Simple};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::xpath::{self, Found};
use crate::{style, text, watchdog};

/// How deep elements may be nested. libxml2 has the same limit.
const DEPTH_MAX: u32 = 256;
/// The bytes that the entities of a document may expand to.
const EXPANSION_MAX: usize = 1 << 20;
/// The references that the parser may follow within entities. It counts only the bytes that result.
const REFERENCES_MAX: usize = 1 << 20;
/// The entities in use times the document's bytes. The parser counts the lines anew for each.
const ENTITY_WORK_MAX: usize = 1 << 30;
/// The attributes of one element. The parser compares all pairs, and cannot be cancelled.
const ATTRIBUTES_MAX: usize = 2_000;
/// The bytes that the parser needs for each byte of a text with many small nodes.
const TREE_FACTOR: usize = 12;
/// The stack that is enough for those limits.
const STACK_BYTES: usize = 16 << 20;

const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];

pub(super) const XML: Record = Record {
    ty: Simple::Xml,
    name: "xml",
    array: "_xml",
    sql_names: ("xml", "xml[]"),
    oids: (142, 143),
    length: -1,
    kind: Kind::Own,
    order: Order::None,
    io: Io::Own(Functions {
        parse,
        write,
        receive: |bytes| parse(std::str::from_utf8(bytes).ok()?).ok(),
        send: write,
    }),
};

/// What `<?xml …?>` says.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Declaration<'t> {
    /// `version`
    pub version: Option<&'t str>,
    /// `standalone`
    pub standalone: Option<bool>,
}

/// Takes `name="value"` off a declaration.
fn take_attribute<'t>(rest: &mut &'t str, name: &str) -> Option<&'t str> {
    let after = rest.strip_prefix(SPACES)?.trim_start_matches(SPACES).strip_prefix(name)?;
    let quoted = after.trim_start_matches(SPACES).strip_prefix('=')?.trim_start_matches(SPACES);
    let quote = quoted.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    let (value, after) = quoted[1..].split_once(quote)?;
    *rest = after;
    Some(value)
}

impl<'t> Declaration<'t> {
    /// The declaration of a text and what follows it; `None` if it is malformed.
    pub fn split(text: &'t str) -> Option<(Self, &'t str)> {
        let is_name = |next: char| next.is_alphanumeric() || "-_.:".contains(next);
        let Some(mut rest) = text.strip_prefix("<?xml").filter(|rest| !rest.starts_with(is_name))
        else {
            return Some((Self::default(), text));
        };
        let version = Some(take_attribute(&mut rest, "version")?);
        take_attribute(&mut rest, "encoding");
        let standalone = match take_attribute(&mut rest, "standalone") {
            Some(word @ ("yes" | "no")) => Some(word == "yes"),
            Some(_) => return None,
            None => None,
        };
        Some((Self { version, standalone }, rest.trim_start_matches(SPACES).strip_prefix("?>")?))
    }

    /// The same for a stored value.
    pub fn of(text: &'t str) -> (Self, &'t str) {
        Self::split(text).unwrap_or((Self::default(), text))
    }

    /// The declaration as it is written. One that says only what is usual is left out.
    pub fn written(self) -> String {
        let version = self.version.unwrap_or("1.0");
        let standalone = match self.standalone {
            None if version == "1.0" => return String::new(),
            None => "",
            Some(true) => " standalone=\"yes\"",
            Some(false) => " standalone=\"no\"",
        };
        format!("<?xml version=\"{version}\"{standalone}?>")
    }
}

fn parser(knows_namespaces: bool) -> Parser {
    Parser::with_namespace_aware(knows_namespaces)
        .with_max_depth(DEPTH_MAX + 1)
        .with_max_entity_expansion(EXPANSION_MAX)
}

/// Refuses a tag with too many quoted values. No tag has a `<` within it.
fn check_attributes(text: &str) -> SqlResult<()> {
    let values = |tag: &str| {
        let mut rest = tag;
        let next = std::iter::from_fn(move || {
            let at = rest.find(['>', '"', '\''])?;
            let quote = rest.get(at..=at).filter(|mark| *mark != ">")?;
            rest = rest[at + 1..].split_once(quote)?.1;
            Some(())
        });
        next.count()
    };
    if text
        .split('<')
        .skip(1)
        .any(|tag| !tag.starts_with(['!', '?']) && values(tag) > ATTRIBUTES_MAX)
    {
        let message = format!("an XML element has at most {ATTRIBUTES_MAX} attributes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

/// The names of the entities to which a text refers.
fn references(text: &str) -> impl Iterator<Item = &str> {
    text.split('&').skip(1).filter_map(|after| Some(after.split_once(';')?.0))
}

/// The name and the value of an entity, from what follows `<!ENTITY`. Character references are
/// resolved, since they can spell a reference to an entity.
fn declared_entity(rest: &str) -> Option<(&str, String)> {
    let is_end = |next: char| SPACES.contains(&next) || next == '<';
    let (name, quoted) = rest.trim_start_matches(SPACES).split_once(is_end)?;
    let quoted = quoted.trim_start_matches(SPACES);
    let quote = quoted.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    let mut parts = quoted[1..].split_once(quote)?.0.split("&#");
    let mut value = String::from(parts.next()?);
    for (number, after) in parts.filter_map(|part| part.split_once(';')) {
        let code = match number.strip_prefix('x') {
            Some(hexadecimal) => u32::from_str_radix(hexadecimal, 16),
            None => number.parse(),
        };
        value.extend(code.ok().and_then(char::from_u32));
        value.push_str(after);
    }
    Some((name, value))
}

/// Refuses entities that would keep the parser busy for long. What only looks like a declaration
/// counts too.
fn check_entities(text: &str) -> Result<(), String> {
    if !text.contains("<!DOCTYPE") {
        return Ok(());
    }
    let declarations = text.match_indices("<!ENTITY").map(|(at, mark)| &text[at + mark.len()..]);
    let entities = Vec::from_iter(declarations.filter_map(declared_entity));
    let mut inner: HashMap<&str, Vec<&str>> = HashMap::new();
    for (name, value) in &entities {
        watchdog::progress(value.len());
        inner.entry(*name).or_default().extend(references(value));
    }
    let used: HashSet<&str> = references(text).filter(|name| inner.contains_key(*name)).collect();
    if used.len().saturating_mul(text.len()) > ENTITY_WORK_MAX {
        return Err(String::from("The document uses too many entities for its length."));
    }
    let mut pending = Vec::from_iter(used);
    let mut followed = 0;
    while let Some(name) = pending.pop() {
        watchdog::step();
        let Some(names) = inner.get(name) else { continue };
        followed += names.len();
        if followed > REFERENCES_MAX {
            return Err(String::from("The entities refer to each other too often."));
        }
        pending.extend_from_slice(names);
    }
    Ok(())
}

/// Whether only comments and processing instructions precede a `DOCTYPE`.
fn has_doctype(mut rest: &str) -> bool {
    loop {
        rest = rest.trim_start_matches(SPACES);
        let end = match () {
            () if rest.starts_with("<!--") => "-->",
            () if rest.starts_with("<?") => "?>",
            () => return rest.starts_with("<!DOCTYPE"),
        };
        rest = rest.split_once(end).map_or("", |(_, after)| after);
    }
}

/// Whether a document has an entity that stands for markup. The library does not parse that again.
fn declares_markup(text: &str) -> bool {
    let has_markup = |declaration: &str| {
        let Some(at) = declaration.find(['"', '\'']) else { return false };
        let value = declaration[at + 1..].split(&declaration[at..=at]).next().unwrap_or_default();
        let is_delimiter = |reference: &str| {
            let number = reference.split(';').next().unwrap_or_default();
            let code = match number.strip_prefix('x') {
                Some(hexadecimal) => u8::from_str_radix(hexadecimal, 16),
                None => number.parse(),
            };
            matches!(code, Ok(b'<' | b'&'))
        };
        value.contains('<') || value.split("&#").skip(1).any(is_delimiter)
    };
    has_doctype(Declaration::of(text).1) && text.split("<!ENTITY").skip(1).any(has_markup)
}

/// Checks that a text is a document, or else content: what an element may contain.
///
/// # Errors
/// `2200M`, `2200N`
pub fn check(text: &str, is_document: bool) -> SqlResult<()> {
    let invalid = |detail: String| {
        match is_document {
            true => SqlError::new(SqlState::INVALID_XML_DOCUMENT, "invalid XML document"),
            false => SqlError::new(SqlState::INVALID_XML_CONTENT, "invalid XML content"),
        }
        .with_detail(detail)
    };
    watchdog::reserve(TREE_FACTOR * text.len());
    watchdog::progress(text.len());
    check_attributes(text)?;
    check_entities(text).map_err(invalid)?;
    let (_, body) = Declaration::split(text.trim_start_matches('\u{feff}'))
        .ok_or_else(|| invalid("The XML declaration is malformed.".into()))?;
    // A second declaration must not pass for the first.
    let whole = match is_document || has_doctype(body) {
        true => format!(" {body}"),
        false => format!("<content>{body}</content>"),
    };
    let parse = || parser(false).parse(&whole).map(drop);
    stacker::maybe_grow(1 << 20, STACK_BYTES, parse).map_err(|error| invalid(error.to_string()))
}

fn parse(text: &str) -> SqlResult<Vec<u8>> {
    check(text, style::current().reads_xml_documents).map(|()| text.into())
}

fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let text = std::str::from_utf8(bytes).map_err(|_| super::damaged(Simple::Xml))?;
    let (declaration, body) = Declaration::of(text);
    let declaration = declaration.written();
    let body = body.strip_prefix('\n').filter(|_| declaration.is_empty()).unwrap_or(body);
    out.extend(declaration.bytes().chain(body.bytes()));
    Ok(())
}

/// A text as the content of an element.
pub fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('\r', "&#x0d;")
}

/// A text as the value of an attribute.
pub fn escaped_attribute(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\t' | '\n' | '\r' => _ = write!(out, "&#{};", u32::from(letter)),
            _ if letter.is_ascii() => out.push(letter),
            _ => _ = write!(out, "&#x{:X};", u32::from(letter)),
        }
    }
    out
}

/// An element with the declarations of the namespaces that it inherits and uses.
fn standalone_element(document: &Document<'_>, node: NodeId) -> String {
    let mut inherited: Vec<(String, String)> = Vec::new();
    for id in [node].into_iter().chain(document.descendants(node)) {
        let Some(element) = document.element(id) else { continue };
        let attributes = element.attributes.iter().map(|attribute| &attribute.name);
        for name in [&element.name].into_iter().chain(attributes) {
            let Some(uri) = &name.namespace_uri else { continue };
            let prefix = name.prefix.as_deref().unwrap_or("");
            let declares = |id| {
                let all = document.element(id).map_or(&[][..], |of| &of.namespace_declarations);
                all.iter().any(|(declared, _)| declared == prefix)
            };
            let mut inside =
                std::iter::successors(Some(id), |id| document.parent(*id).filter(|_| *id != node));
            if prefix != "xml" && inherited.iter().all(|of| of.0 != prefix) && !inside.any(declares)
            {
                inherited.push((prefix.to_owned(), uri.to_string()));
            }
        }
    }
    let mut out = String::new();
    write_node(document, node, &inherited, &mut out);
    out
}

/// Appends a node as libxml2 writes it.
fn write_node(
    document: &Document<'_>,
    node: NodeId,
    inherited: &[(String, String)],
    out: &mut String,
) {
    let children = |out: &mut String| {
        document.children_iter(node).for_each(|child| write_node(document, child, &[], out));
    };
    watchdog::step();
    match document.node_kind(node) {
        Some(NodeKind::Element(element)) => {
            let name = element.name.prefixed_name();
            _ = write!(out, "<{name}");
            let declared = element.namespace_declarations.iter().map(|(a, b)| (&**a, &**b));
            for (prefix, uri) in declared.chain(inherited.iter().map(|(a, b)| (&**a, &**b))) {
                let colon = if prefix.is_empty() { "" } else { ":" };
                _ = write!(out, " xmlns{colon}{prefix}=\"{}\"", escaped_attribute(uri));
            }
            for attribute in &element.attributes {
                let value = escaped_attribute(&attribute.value);
                _ = write!(out, " {}=\"{value}\"", attribute.name.prefixed_name());
            }
            if document.first_child(node).is_none() {
                return out.push_str("/>");
            }
            out.push('>');
            children(out);
            _ = write!(out, "</{name}>");
        }
        Some(NodeKind::Text(text)) => out.push_str(&escaped(text).replace("&#x0d;", "&#13;")),
        Some(NodeKind::CData(text)) => _ = write!(out, "<![CDATA[{text}]]>"),
        Some(NodeKind::Comment(text)) => _ = write!(out, "<!--{text}-->"),
        Some(NodeKind::ProcessingInstruction(instruction)) => {
            let data = instruction.data.as_ref().map(|data| format!(" {data}"));
            _ = write!(out, "<?{}{}?>", instruction.target, data.unwrap_or_default());
        }
        Some(NodeKind::Document) => {
            out.push_str("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
            for child in document.children_iter(node) {
                write_node(document, child, &[], out);
                out.push('\n');
            }
        }
        _ => {}
    }
}

fn texts_of(value: Found, document: &Document<'_>) -> Vec<String> {
    let of_node = |node: NodeId| match document.node_kind(node) {
        Some(NodeKind::Element(_)) => standalone_element(document, node),
        Some(NodeKind::Text(text) | NodeKind::Attribute(_, text)) => escaped(text),
        _ => {
            let mut out = String::new();
            write_node(document, node, &[], &mut out);
            out
        }
    };
    match value {
        Found::Nodes(nodes) => nodes.into_iter().map(of_node).collect(),
        Found::Boolean(truth) => vec![truth.to_string()],
        Found::Number(number) => {
            let mut digits = Vec::new();
            text::write_float8(number, &mut digits);
            vec![String::from_utf8_lossy(&digits).into_owned()]
        }
        Found::Text(text) => vec![escaped(&text)],
    }
}

/// The values that an XPath expression finds in a document. A namespace is a prefix and its URI.
///
/// # Errors
/// `2200M` for what is no document, `22000` for the expression.
pub fn select(path: &str, text: &str, namespaces: &[[&str; 2]]) -> SqlResult<Vec<String>> {
    if path.is_empty() {
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, "empty XPath expression"));
    }
    if declares_markup(text) {
        return Err(SqlError::unsupported("XPath on a document whose entities contain markup"));
    }
    watchdog::reserve(TREE_FACTOR * text.len());
    watchdog::progress(text.len());
    let invalid = |detail: String| {
        SqlError::new(SqlState::INVALID_XML_DOCUMENT, "could not parse XML document")
            .with_detail(detail)
    };
    check_entities(text).map_err(invalid)?;
    stacker::maybe_grow(STACK_BYTES / 2, STACK_BYTES, move || {
        let parsed = parser(true).parse(Declaration::of(text).1);
        let mut document = parsed.map_err(|error| invalid(error.to_string()))?;
        document.prepare_xpath();
        Ok(texts_of(xpath::find(path, &document, namespaces)?, &document))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_entity_gives_its_text_or_is_refused() {
        let with = |value| {
            let text = format!("<!DOCTYPE a [<!ENTITY e '{value}'>]><a>&e;</a>");
            select("string(/a)", &text, &[]).map_err(|error| error.sqlstate)
        };
        assert_eq!(with("x&#169;"), Ok(vec!["x©".into()]));
        for markup in ["<b>x</b>", "&#38;#60;", "&#x3c;b/>"] {
            assert_eq!(with(markup), Err(SqlState::FEATURE_NOT_SUPPORTED), "{markup}");
        }
    }

    #[test]
    fn an_external_entity_is_not_loaded() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let text = format!("<!DOCTYPE a [<!ENTITY e SYSTEM \"{file}\">]><a>&e;</a>");
        let found = select("string(/a)", &text, &[]).unwrap_or_default();
        assert!(!found.concat().contains("package"), "{found:?}");
    }

    #[test]
    fn entities_without_text_and_many_entities_are_bounded() {
        for ampersand in ["&", "&#38;"] {
            let value = |n: u32| format!("{ampersand}e{};", n - 1).repeat(10);
            let document = |last: u32| {
                let all = (1..=last).map(|n| format!("<!ENTITY e{n} '{}'>", value(n)));
                format!("<!DOCTYPE a [<!ENTITY e0 ''>{}]><a>&e{last};</a>", String::from_iter(all))
            };
            assert!(check(&document(3), true).is_ok());
            assert!(check(&document(20), true).is_err());
            assert!(select("/a", &document(20), &[]).is_err());
        }
        let declared = String::from_iter((0..50_000).map(|n| format!("<!ENTITY e{n} 'x'>")));
        let used = String::from_iter((0..50_000).map(|n| format!("&e{n};")));
        assert!(check(&format!("<!DOCTYPE a [{declared}]><a>&e1;</a>"), true).is_ok());
        assert!(check(&format!("<!DOCTYPE a [{declared}]><a>{used}</a>"), true).is_err());
    }

    #[test]
    fn entities_and_nesting_are_bounded() {
        let entity = |n: u32| format!("<!ENTITY e{n} \"{}\">", format!("&e{};", n - 1).repeat(10));
        let entities = String::from_iter((1..10).map(entity));
        let laughs = format!("<!DOCTYPE a [<!ENTITY e0 \"ha\">{entities}]><a>&e9;</a>");
        assert!(check(&laughs, false).is_err());
        assert!(select("/a", &laughs, &[]).is_err());
        let nested = |depth| "<a>".repeat(depth) + &"</a>".repeat(depth);
        assert!(check(&nested(256), false).is_ok());
        assert!(check(&nested(100_000), false).is_err());
        assert_eq!(select(&["1"; 99_999].join("+"), "<a/>", &[]).unwrap(), ["99999"]);
        assert!(select(&"(".repeat(100_000), "<a/>", &[]).is_err());
    }

    proptest! {
        #[test]
        fn any_path_gives_values_or_an_error(
            path in r"(/|\.|@|\*|a|é|1|e|-|'|\[|\]|\(|\)|:|\||!=| |text|count|following::){1,8}",
        ) {
            if let Err(error) = select(&path, "<a é='1'>2<a/></a>", &[]) {
                prop_assert_eq!(error.sqlstate, SqlState::DATA_EXCEPTION);
            }
        }

        #[test]
        fn what_is_written_reads_again(
            text in concat!(
                r#"(<\?xml version="1.[01]"\?>)?"#,
                r#"(<a>|</a>|<b c="é"/>|</content>|<!--|-->|&lt;|&|\n|x){0,6}"#,
            ),
        ) {
            if let Ok(bytes) = parse(&text) {
                let mut written = Vec::new();
                write(&bytes, &mut written).unwrap();
                prop_assert!(parse(std::str::from_utf8(&written).unwrap()).is_ok());
                for part in select("//node()", &text, &[]).unwrap_or_default() {
                    prop_assert!(check(&part, false).is_ok(), "{}", part);
                }
            }
        }
    }
}
