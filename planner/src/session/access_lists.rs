//! `aclexplode` and `makeaclitem`. An `aclitem` names its roles, and these functions use oids.

use quorate_functions::call::Call;
use quorate_functions::inquiries::EXPLODED;
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::identifier_sql;
use quorate_types::simple::system::{AclItem, PRIVILEGE_LETTERS};
use quorate_types::{PgType, Reg, Simple};

use super::{SessionValues, oid, oid_of, record, rights, text, text_of};

/// The words for [`PRIVILEGE_LETTERS`].
const WORDS: &str = "INSERT,SELECT,UPDATE,DELETE,TRUNCATE,REFERENCES,TRIGGER,EXECUTE,USAGE,CREATE,\
    TEMPORARY,CONNECT,SET,ALTER SYSTEM";

fn privileges() -> impl Iterator<Item = (char, &'static str)> {
    PRIVILEGE_LETTERS.chars().zip(WORDS.split(','))
}

fn exploded(session: &SessionValues, list: &Datum<'_>, row: PgType) -> SqlResult<Datum<'static>> {
    let role = |name: &str| match name {
        "" => Ok(oid(Some(0))),
        _ => session.objects().oid(Reg::Role, &identifier_sql(name)).map(|found| oid(Some(found))),
    };
    let mut rows = Vec::new();
    for item in PgArray::from_bytes(list.bytes()?, PgType::Simple(Simple::AclItem))?.items {
        let item = AclItem::parse(text_of(&item))?;
        for (letter, is_grantable) in &item.privileges {
            let word = privileges().find(|(known, _)| known == letter).map_or("", |of| of.1);
            let by = role(&item.grantor)?;
            let to = role(&item.grantee)?;
            rows.push(record(row, &[by, to, text(word), Datum::Bool(*is_grantable)])?);
        }
    }
    PgArray::of(rows).datum(row)
}

pub(super) fn call(
    session: &SessionValues,
    call: &Call<'_>,
    args: &[Datum<'_>],
) -> SqlResult<Datum<'static>> {
    if let (EXPLODED, Some(row)) = (call.name, element_of(call.ret)) {
        return exploded(session, &args[0], row);
    }
    let wanted = text_of(&args[2]);
    let is_wanted = |(_, word): &(char, &str)| {
        word.eq_ignore_ascii_case(wanted)
            || *word == "TEMPORARY" && wanted.eq_ignore_ascii_case("temp")
    };
    let Some((letter, _)) = privileges().find(is_wanted) else {
        let message = format!("unrecognized privilege type: \"{wanted}\"");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    };
    let name = |role: &Datum<'_>| match oid_of(role) {
        Some(0) => Ok(String::new()),
        _ => rights::role_name(session, role),
    };
    let privileges = vec![(letter, args[3] == Datum::Bool(true))];
    Ok(AclItem { grantee: name(&args[0])?, privileges, grantor: name(&args[1])? }
        .to_string()
        .into())
}
