//! The texts within binary values of the wire, which are in the client's encoding.

use std::borrow::Cow;

use crate::array::element_of;
use crate::error::SqlResult;
use crate::{PgType, Simple};

/// A function that converts text to another encoding.
pub type Recode<'a> = &'a dyn Fn(&[u8]) -> SqlResult<Vec<u8>>;

/// A binary value with its texts in another encoding. One that does not have the form of its type
/// stays as it is, and is refused where it is read.
///
/// # Errors
/// Any error of `recode`.
pub fn binary<'a>(bytes: &'a [u8], ty: PgType, recode: Recode<'_>) -> SqlResult<Cow<'a, [u8]>> {
    let count = |at: usize| Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?) as usize);
    let recoded = match (ty, element_of(ty)) {
        _ if bytes.is_ascii() => None,
        // Dimensions, a flag and the type of the elements, then the bounds of each dimension.
        (_, Some(element)) => match count(0) {
            Some(dimensions) => {
                parts(bytes, (12 + 8 * dimensions, 0), std::iter::repeat(element), recode)?
            }
            None => None,
        },
        // Their number, then the type before each field.
        (PgType::Simple(Simple::Row(row)), _) => parts(bytes, (4, 4), row.types(), recode)?,
        // The flags, then the bounds.
        (PgType::Simple(Simple::Range(of)), _) => {
            parts(bytes, (1, 0), std::iter::repeat(of.ty()), recode)?
        }
        (PgType::Simple(Simple::Multirange(of)), _) => {
            parts(bytes, (4, 0), std::iter::repeat(PgType::Simple(Simple::Range(of))), recode)?
        }
        (PgType::Simple(Simple::Hstore), _) => {
            parts(bytes, (4, 0), std::iter::repeat(PgType::Text), recode)?
        }
        // The byte that some begin with is the same in all encodings.
        (PgType::Json | PgType::Jsonb | PgType::Enum(_) | PgType::Unknown, _)
        | (PgType::Simple(Simple::Citext | Simple::JsonPath | Simple::RefCursor), _)
        | (PgType::Simple(Simple::Ltree | Simple::Lquery | Simple::Xml), _) => Some(recode(bytes)?),
        _ if ty.uncollated().is_string() => Some(recode(bytes)?),
        _ => None,
    };
    Ok(recoded.map_or(Cow::Borrowed(bytes), Cow::Owned))
}

/// Values after their lengths; so many bytes come before all of them, and before each.
fn parts(
    bytes: &[u8],
    (head, each): (usize, usize),
    types: impl Iterator<Item = PgType>,
    recode: Recode<'_>,
) -> SqlResult<Option<Vec<u8>>> {
    let Some((head, mut rest)) = bytes.split_at_checked(head) else { return Ok(None) };
    let mut out = head.to_vec();
    for ty in types {
        let Some(before) = rest.split_off(..each + 4) else { break };
        let length = before.last_chunk().map(|length| i32::from_be_bytes(*length));
        let Some(length) = length.and_then(|length| usize::try_from(length).ok()) else {
            out.extend_from_slice(before);
            continue;
        };
        let Some(value) = rest.split_off(..length) else { return Ok(None) };
        let value = binary(value, ty, recode)?;
        out.extend_from_slice(&before[..each]);
        out.extend_from_slice(&i32::try_from(value.len()).unwrap_or(i32::MAX).to_be_bytes());
        out.extend_from_slice(&value);
    }
    out.extend_from_slice(rest);
    Ok(Some(out))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Element;
    use crate::binary::to_binary;
    use crate::names::QualifiedName;
    use crate::simple::composite::{RowDef, RowType};
    use crate::text::from_text;

    const TEXTS: PgType = PgType::Array(Element::Text);

    fn pair() -> PgType {
        let fields = vec![("n".into(), PgType::Int4), ("all".into(), TEXTS)];
        RowType::of(RowDef::new((80_010, 80_011), QualifiedName::public("both"), fields)).ty()
    }

    fn without_accents(text: &[u8]) -> SqlResult<Vec<u8>> {
        Ok(String::from_utf8_lossy(text).replace('é', "e").into_bytes())
    }

    #[test]
    fn texts_are_found_within_arrays_and_rows() {
        for (ty, text) in [
            (PgType::Text, "é"),
            (PgType::Jsonb, r#"["é"]"#),
            (TEXTS, "{{é,NULL},{a,éé}}"),
            (pair(), r#"(-1,"{é,b}")"#),
            (pair(), "(-1,)"),
        ] {
            let sent = |text: &str| to_binary(&from_text(text, ty).unwrap(), ty).unwrap().unwrap();
            let given = sent(text);
            let recoded = binary(&given, ty, &without_accents).unwrap();
            assert_eq!(recoded, sent(&text.replace('é', "e")), "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_stay_if_their_texts_do(
            bytes in proptest::collection::vec(prop_oneof![Just(0), Just(1), any::<u8>()], 0..40),
        ) {
            for ty in [TEXTS, pair()] {
                let same = binary(&bytes, ty, &|text| Ok(text.to_vec())).unwrap();
                prop_assert_eq!(&*same, &bytes[..]);
            }
        }
    }
}
