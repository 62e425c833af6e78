//! Types that PostgreSQL's system tables have: `aclitem`, `xid`, `pg_lsn` and `refcursor`.

use super::object_ids::{bytes_of, oid_of};
use super::{Functions, Io, Kind, Order, Record, Simple, citext, damaged, plain, text, wrong};
use crate::error::{SqlError, SqlResult, SqlState};

/// The letters of privileges, in the order in which they are written.
pub const PRIVILEGE_LETTERS: &str = "arwdDxtXUCTcsA";

/// A value is its text, which names the roles.
pub(super) const ACL_ITEM: Record = Record {
    ty: Simple::AclItem,
    name: "aclitem",
    array: "_aclitem",
    sql_names: ("aclitem", "aclitem[]"),
    oids: (1033, 1034),
    length: 12,
    kind: Kind::Own,
    order: Order::ByBytes,
    io: Io::Own(Functions {
        parse: parse_item,
        write: text,
        receive: |bytes| parse_item(std::str::from_utf8(bytes).ok()?).ok(),
        send: text,
    }),
};

pub(super) const XID: Record = Record {
    ty: Simple::Xid,
    name: "xid",
    array: "_xid",
    sql_names: ("xid", "xid[]"),
    oids: (28, 1011),
    length: 4,
    kind: Kind::Own,
    order: Order::ByBytes,
    io: Io::Own(Functions {
        parse: |text| text.trim().parse().map(bytes_of).map_err(|_| wrong(Simple::Xid, text)),
        write: |bytes, out| plain(oid_of(bytes)?.to_string().as_bytes(), out),
        receive: |bytes| (bytes.len() == 4).then(|| bytes.to_vec()),
        send: plain,
    }),
};

pub(super) const LSN: Record = Record {
    ty: Simple::Lsn,
    name: "pg_lsn",
    array: "_pg_lsn",
    sql_names: ("pg_lsn", "pg_lsn[]"),
    oids: (3220, 3221),
    length: 8,
    kind: Kind::Own,
    order: Order::ByBytes,
    io: Io::Own(Functions {
        parse: parse_position,
        write: |bytes, out| {
            let position = position_of(bytes)?;
            plain(format!("{:X}/{:X}", position >> 32, position as u32).as_bytes(), out)
        },
        receive: |bytes| (bytes.len() == 8).then(|| bytes.to_vec()),
        send: plain,
    }),
};

pub(super) const REF_CURSOR: Record = Record {
    ty: Simple::RefCursor,
    name: "refcursor",
    array: "_refcursor",
    sql_names: ("refcursor", "refcursor[]"),
    oids: (1790, 2201),
    length: -1,
    kind: Kind::Own,
    order: Order::ByBytes,
    io: Io::Own(Functions {
        parse: citext::parse,
        write: text,
        receive: citext::receive,
        send: text,
    }),
};

/// The number that a `pg_lsn` is.
pub fn position_of(bytes: &[u8]) -> SqlResult<u64> {
    bytes.try_into().map(u64::from_be_bytes).map_err(|_| damaged(Simple::Lsn))
}

fn parse_position(text: &str) -> SqlResult<Vec<u8>> {
    let half = |digits: &str| {
        let is_plain = digits.len() <= 8 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        u32::from_str_radix(digits, 16).ok().filter(|_| is_plain).map(u32::to_be_bytes)
    };
    let halves = text.split_once('/').and_then(|(high, low)| Some([half(high)?, half(low)?]));
    halves.map(|halves| halves.concat()).ok_or_else(|| wrong(Simple::Lsn, text))
}

/// The privileges that one role has granted to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclItem {
    /// The grantee; empty for `PUBLIC`.
    pub grantee: String,
    /// The letter of each privilege, and whether it may be granted on.
    pub privileges: Vec<(char, bool)>,
    /// The grantor.
    pub grantor: String,
}

/// Takes the name of a role from the front of a text.
fn take_role(rest: &mut &str) -> String {
    let mut name = String::new();
    let mut is_quoted = false;
    while let Some(next) = rest.chars().next() {
        match next {
            '"' if is_quoted && rest.starts_with("\"\"") => {
                name.push(next);
                *rest = &rest[1..];
            }
            '"' => is_quoted = !is_quoted,
            _ if is_quoted || next.is_alphanumeric() || next == '_' => name.push(next),
            _ => break,
        }
        *rest = &rest[next.len_utf8()..];
    }
    name
}

impl AclItem {
    /// Reads `grantee=letters/grantor`.
    ///
    /// # Errors
    /// `22P02`
    pub fn parse(text: &str) -> SqlResult<Self> {
        let invalid = |message| SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
        let mut rest = text.trim();
        let grantee = take_role(&mut rest);
        let rest = rest.strip_prefix('=').ok_or_else(|| invalid("missing \"=\" sign"))?;
        let (letters, mut rest) = rest.split_once('/').unwrap_or((rest, ""));
        if !letters.chars().all(|letter| letter == '*' || PRIVILEGE_LETTERS.contains(letter)) {
            return Err(invalid("invalid mode character: must be one of \"arwdDxtXUCTcsA\""));
        }
        let grantor = take_role(&mut rest);
        if grantor.is_empty() || !rest.is_empty() {
            return Err(invalid("a name must follow the \"/\" sign"));
        }
        let privileges = PRIVILEGE_LETTERS.chars().filter(|letter| letters.contains(*letter));
        let privileges = privileges.map(|letter| (letter, letters.contains(&format!("{letter}*"))));
        Ok(Self { grantee, privileges: privileges.collect(), grantor })
    }
}

impl std::fmt::Display for AclItem {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let role = |name: &str| {
            let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
        };
        write!(out, "{}=", role(&self.grantee))?;
        for (letter, is_grantable) in &self.privileges {
            write!(out, "{letter}{}", if *is_grantable { "*" } else { "" })?;
        }
        write!(out, "/{}", role(&self.grantor))
    }
}

fn parse_item(text: &str) -> SqlResult<Vec<u8>> {
    Ok(AclItem::parse(text)?.to_string().into_bytes())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {

        #[test]
        fn an_item_is_read_as_it_is_written(
            grantee in "[a\"=/ é]{0,5}", grantor in "[a\"=/ é]{1,5}", is_grantable: bool
        ) {
            let item = AclItem { grantee, privileges: vec![('r', is_grantable)], grantor };
            prop_assert_eq!(AclItem::parse(&item.to_string()), Ok(item));
        }

        #[test]
        fn no_text_makes_a_parser_panic(text in "[a-cF0-9r*\"=/ é]{0,12}") {
            _ = (AclItem::parse(&text), parse_position(&text));
        }
    }
}
