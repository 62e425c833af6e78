//! The text of an address: a URL, or libpq's `name=value` pairs.

/// Decodes percent escapes such as `%20` in a part of a URL.
fn decoded(text: &str) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, more)) = rest.split_first() {
        let digits = more.get(..2).and_then(|two| std::str::from_utf8(two).ok());
        let byte = digits.and_then(|two| u8::from_str_radix(two, 16).ok());
        match (first, byte) {
            (b'%', Some(byte)) => {
                bytes.push(byte);
                rest = &more[2..];
            }
            _ => {
                bytes.push(*first);
                rest = more;
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// A parameter of an address.
struct Parameter<'a> {
    /// The parameter as written.
    text: &'a str,
    name: String,
    value: String,
}

/// Splits a URL into the part before its query and the parameters of the query.
fn url_parameters(url: &str) -> (&str, Vec<Parameter<'_>>) {
    // A password may contain a question mark.
    let has_query = |at: &usize| url[..*at].split_once('?').is_some_and(|(_, of)| of.contains('='));
    let host = url.find('@').filter(|at| !has_query(at)).unwrap_or(0);
    let Some(at) = url[host..].find('?').map(|at| host + at) else { return (url, Vec::new()) };
    let parameters = url[at + 1..].split('&').map(|text| {
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        Parameter { text, name: decoded(name), value: decoded(value) }
    });
    (&url[..at], parameters.filter(|parameter| !parameter.text.is_empty()).collect())
}

/// The first of libpq's `name = value` pairs. A value may be in single quotes, and a backslash
/// escapes the next character.
fn first_pair(text: &str) -> Result<Parameter<'_>, String> {
    let (name, rest) = text.split_once('=').ok_or("expected a URL or name=value pairs")?;
    let rest = rest.trim_start();
    let is_quoted = rest.starts_with('\'');
    let mut chars = rest[usize::from(is_quoted)..].chars();
    let mut value = String::new();
    while is_quoted || !chars.as_str().starts_with(char::is_whitespace) {
        match chars.next() {
            Some('\\') => value.extend(chars.next()),
            Some('\'') if is_quoted => break,
            Some(c) => value.push(c),
            None if is_quoted => return Err(String::from("a quoted value is not closed")),
            None => break,
        }
    }
    let text = &text[..text.len() - chars.as_str().len()];
    Ok(Parameter { text, name: name.trim().to_owned(), value })
}

fn pairs(mut text: &str) -> Result<Vec<Parameter<'_>>, String> {
    let mut pairs = Vec::new();
    text = text.trim_start();
    while !text.is_empty() {
        let pair = first_pair(text)?;
        text = text[pair.text.len()..].trim_start();
        pairs.push(pair);
    }
    Ok(pairs)
}

fn is_url(address: &str) -> bool {
    address.starts_with("postgres://") || address.starts_with("postgresql://")
}

/// The address without the parameters that `takes` accepts, given their names and values.
pub(crate) fn take_parameters(
    address: &str,
    mut takes: impl FnMut(&str, String) -> bool,
) -> Result<String, String> {
    let (start, parameters) =
        if is_url(address) { url_parameters(address) } else { ("", pairs(address)?) };
    let kept = |Parameter { text, name, value }| (!takes(&name, value)).then_some(text);
    let rest = Vec::from_iter(parameters.into_iter().filter_map(kept));
    Ok(match (is_url(address), rest.is_empty()) {
        (true, true) => start.to_owned(),
        (true, false) => format!("{start}?{}", rest.join("&")),
        (false, _) => rest.join(" "),
    })
}

/// Splits an address into one without a password, and the password.
///
/// # Errors
/// The address is malformed. The message does not quote it.
pub fn split_password(address: &str) -> Result<(String, Option<String>), String> {
    let mut password = None;
    let mut rest = take_parameters(address, |name, value| {
        let is_password = name == "password";
        password = is_password.then_some(value).or(password.take());
        // The password of a key is never used, and must not be shown either.
        is_password || name == "sslpassword"
    })?;
    // The last `@` before the query ends the credentials, so no part of a password is left.
    let before_query = if is_url(&rest) { url_parameters(&rest).0 } else { "" };
    if let Some((credentials, _)) = before_query.rsplit_once('@')
        && let Some((_, user_and_password)) = credentials.split_once("://")
        && let Some((_, written)) = user_and_password.split_once(':')
    {
        let end = credentials.len();
        let start = end - written.len() - 1;
        password = password.or_else(|| Some(decoded(written)));
        rest.replace_range(start..end, "");
    }
    Ok((rest, password))
}

/// One of libpq's `name=value` pairs.
pub fn pair(name: &str, value: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.,/:".contains(c);
    match !value.is_empty() && value.chars().all(is_plain) {
        true => format!("{name}={value}"),
        false => format!("{name}='{}'", value.replace('\\', r"\\").replace('\'', r"\'")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_password_is_found_in_every_spelling() {
        for (address, rest, password) in [
            ("postgres://a:p%20w@h:1/d", "postgres://a@h:1/d", Some("p w")),
            ("postgres://a:p?w@h/d?sslmode=allow", "postgres://a@h/d?sslmode=allow", Some("p?w")),
            ("postgres://a:p@w@h/d", "postgres://a@h/d", Some("p@w")),
            ("postgresql://h:1/d?password=p&user=a", "postgresql://h:1/d?user=a", Some("p")),
            ("postgres://h:1/d?password=p@w", "postgres://h:1/d", Some("p@w")),
            ("postgres://a@h:1/d", "postgres://a@h:1/d", None),
            ("host=h password = 'p w' user=a:b@c", "host=h user=a:b@c", Some("p w")),
        ] {
            assert_eq!(split_password(address), Ok((rest.into(), password.map(String::from))));
        }
    }

    proptest! {
        #[test]
        fn any_password_comes_back_from_its_pair(password in "\\PC{0,12}") {
            let address = format!("host=h {} port=1", pair("password", &password));
            let expected = (String::from("host=h port=1"), Some(password));
            prop_assert_eq!(split_password(&address), Ok(expected));
        }

        #[test]
        fn no_address_causes_a_panic(rest in "[a:@/?=&%' é\\\\]{0,16}", is_url: bool) {
            let _ = split_password(&format!("{}{rest}", if is_url { "postgres://" } else { "" }));
        }
    }
}
