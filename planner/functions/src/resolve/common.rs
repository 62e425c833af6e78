//! The one type that several expressions get together, and the overload that a call means, by the
//! rules of chapter 10 of PostgreSQL's manual.

use quorate_types::collation::Collated;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::Kind;
use quorate_types::{PgType, Simple};

use crate::call::Arg;
use crate::cast::{Context, allowed};
use crate::extensions::has_type;
use crate::registry::Overload;

/// `typcategory`: types that are converted among themselves before others are considered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Category {
    Bool,
    Number,
    String,
    Time,
    Span,
    Internal,
    User,
    Array,
    Enum,
    Bits,
    Network,
    Range,
    Row,
    Pseudo,
    Unknown,
}

fn category(ty: PgType) -> Category {
    match ty {
        PgType::Bool => Category::Bool,
        PgType::Date | PgType::Timestamp | PgType::TimestampTz | PgType::Time => Category::Time,
        PgType::Interval => Category::Span,
        PgType::Byte => Category::Internal,
        PgType::Bytea | PgType::Uuid | PgType::Json | PgType::Jsonb => Category::User,
        PgType::Array(_) => Category::Array,
        PgType::Enum(_) => Category::Enum,
        PgType::Simple(Simple::Range(_) | Simple::Multirange(_)) => Category::Range,
        PgType::Simple(Simple::Row(_)) => Category::Row,
        PgType::Simple(simple) => match simple.record().kind {
            Kind::String => Category::String,
            Kind::Network => Category::Network,
            Kind::Time => Category::Time,
            Kind::Bits => Category::Bits,
            Kind::Own if simple == Simple::Money => Category::Number,
            Kind::Own => Category::User,
        },
        PgType::Void => Category::Pseudo,
        PgType::Unknown => Category::Unknown,
        ty if ty.is_string() => Category::String,
        _ => Category::Number,
    }
}

/// `typispreferred`: what wins within its category.
fn preferred(ty: PgType) -> bool {
    matches!(
        ty,
        PgType::Bool
            | PgType::Float8
            | PgType::Oid
            | PgType::Text
            | PgType::TimestampTz
            | PgType::Interval
            | PgType::Simple(Simple::Inet | Simple::VarBit(_))
    )
}

fn implicit(from: PgType, to: PgType) -> bool {
    allowed(from, to) == Some(Context::Implicit)
}

/// The collation of the values that have one.
///
/// # Errors
/// `42P22` if they have several.
pub(super) fn common_collation(args: &[Arg]) -> SqlResult<Option<Collated>> {
    let mut all = args.iter().filter_map(|arg| Collated::in_type(arg.ty));
    let first = all.next();
    if all.any(|other| first.is_some_and(|first| first.collation() != other.collation())) {
        let message = "could not determine which collation to use for string comparison";
        return Err(SqlError::new(SqlState::INDETERMINATE_COLLATION, message)
            .with_hint("Use the COLLATE clause to set the collation explicitly."));
    }
    Ok(first)
}

/// The type of CASE, COALESCE, UNION, VALUES and their like over some values, in the order in which
/// PostgreSQL looks at them.
///
/// # Errors
/// `42804` if they are of different categories, `42846` if there is no way from one to the other.
pub fn common_type(what: &str, args: &[Arg]) -> SqlResult<PgType> {
    if args.iter().any(|arg| Collated::in_type(arg.ty).is_some()) {
        let plain = args.iter().map(|arg| Arg { ty: arg.ty.uncollated(), ..arg.clone() });
        let base = common_type(what, &Vec::from_iter(plain))?;
        // These compare nothing, so values with several collations make a plain text.
        let only_lists = ["case", "coalesce", "values", "array", "union"];
        return match (common_collation(args), base) {
            (Ok(Some(collated)), PgType::Varchar(_)) => Ok(collated.with_base(base).ty()),
            (Ok(Some(collated)), _) => Ok(collated.with_base(PgType::Text).ty()),
            (Err(error), _)
                if !only_lists.iter().any(|only_list| what.eq_ignore_ascii_case(only_list)) =>
            {
                Err(error)
            }
            _ => Ok(base),
        };
    }
    let mut found = PgType::Unknown;
    for ty in args.iter().map(|arg| arg.ty.without_modifier()) {
        if ty == PgType::Unknown || ty == found {
            continue;
        }
        if found == PgType::Unknown {
            found = ty;
        } else if category(found) != category(ty) {
            let (a, b) = (found.sql_name(), ty.sql_name());
            let message = format!("{} types {a} and {b} cannot be matched", what.to_uppercase());
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        } else if !preferred(found) && implicit(found, ty) && !implicit(ty, found) {
            found = ty;
        }
    }
    if found == PgType::Unknown {
        return Ok(PgType::Text);
    }
    if let Some(arg) = args.iter().find(|arg| !implicit(arg.ty, found)) {
        let (a, b) = (arg.ty.sql_name(), found.sql_name());
        let message = format!("{} could not convert type {a} to {b}", what.to_uppercase());
        return Err(SqlError::new(SqlState::CANNOT_COERCE, message));
    }
    Ok(with_digits(found, args))
}

/// The type with the modifier that all values have, and a number with the digits that hold them all
/// as they are.
fn with_digits(ty: PgType, args: &[Arg]) -> PgType {
    let first = args.first().map_or(ty, |arg| arg.ty);
    if args.iter().all(|arg| arg.ty == first) && first.without_modifier() == ty {
        return first;
    }
    if ty != PgType::Numeric(None) {
        return ty;
    }
    let mut scale = None;
    for arg in args {
        let rank = match arg.ty {
            PgType::Unknown if arg.literal == Some(Datum::Null) => {
                continue;
            }
            PgType::Numeric(Some((_, scale))) => scale,
            ty if ty.is_integer() => 0,
            _ => return ty,
        };
        if scale.is_some_and(|scale| scale != rank) {
            return ty;
        }
        scale = Some(rank);
    }
    scale.map_or(ty, |scale| PgType::Numeric(Some((38, scale))))
}

/// What was found among the overloads of a function.
pub enum Choice<'a> {
    /// One overload matches best.
    One(&'a Overload),
    /// Several overloads match equally well.
    Several,
    /// None fits.
    None,
}

/// The overload a call means: `func_get_detail` and `func_select_candidate` of PostgreSQL.
pub fn choose<'a>(
    args: &[Arg],
    operator: bool,
    overloads: impl Iterator<Item = &'a Overload>,
) -> Choice<'a> {
    let types: Vec<PgType> = args.iter().map(|arg| arg.ty.without_modifier()).collect();
    let mut left: Vec<&Overload> = overloads.filter(|o| o.args.len() == types.len()).collect();
    // The operators of extensions must not make the choice among PostgreSQL's own ambiguous.
    if operator && !types.iter().copied().any(has_type) {
        left.retain(|o| !o.args.iter().copied().any(has_type));
    }
    // An untyped argument is a `vector` rather than a `halfvec`.
    let half = PgType::Simple(Simple::HalfVec(None));
    if !types.contains(&half) && left.iter().any(|o| !o.args.contains(&half)) {
        left.retain(|o| !o.args.contains(&half));
    }
    let exact = |o: &&Overload| o.args.iter().zip(&types).all(|(to, ty)| *to == *ty);
    if let Some(found) = left.iter().copied().find(exact) {
        return Choice::One(found);
    }
    // An untyped operand is first taken for what the other is.
    if let (true, [a, b]) = (operator, types.as_slice())
        && (*a == PgType::Unknown) != (*b == PgType::Unknown)
    {
        let known = if *a == PgType::Unknown { *b } else { *a };
        let both = |o: &&Overload| o.args.iter().all(|to| *to == known);
        if let Some(found) = left.iter().copied().find(both) {
            return Choice::One(found);
        }
    }
    left.retain(|o| o.args.iter().zip(&types).all(|(to, ty)| implicit(*ty, *to)));
    keep_best(&mut left, &types, |to, ty| to == ty);
    keep_best(&mut left, &types, |to, ty| {
        to == ty || (category(to) == category(ty) && preferred(to))
    });
    if left.len() > 1 && types.contains(&PgType::Unknown) {
        by_category(&mut left, &types);
        by_known_type(&mut left, &types);
    }
    match left.as_slice() {
        [] => Choice::None,
        [one] => Choice::One(one),
        _ => Choice::Several,
    }
}

/// Keeps the candidates with the most arguments of known types that are good.
fn keep_best(left: &mut Vec<&Overload>, types: &[PgType], good: fn(PgType, PgType) -> bool) {
    let count = |o: &Overload| {
        let known = o.args.iter().zip(types).filter(|(_, ty)| **ty != PgType::Unknown);
        known.filter(|(to, ty)| good(**to, **ty)).count()
    };
    let most = left.iter().map(|o| count(o)).max().unwrap_or(0);
    left.retain(|o| count(o) == most);
}

/// Untyped arguments are strings if any candidate takes one there, else of the category that all
/// take; and of that the preferred type.
fn by_category(left: &mut Vec<&Overload>, types: &[PgType]) {
    let mut wanted = Vec::new();
    for (i, _) in types.iter().enumerate().filter(|(_, ty)| **ty == PgType::Unknown) {
        let there: Vec<PgType> = left.iter().map(|o| o.args[i]).collect();
        let first = category(there[0]);
        let one = if there.iter().any(|ty| category(*ty) == Category::String) {
            Category::String
        } else if there.iter().all(|ty| category(*ty) == first) {
            first
        } else {
            return;
        };
        let best = there.iter().any(|ty| category(*ty) == one && preferred(*ty));
        wanted.push((i, one, best));
    }
    let fits = |o: &&Overload| {
        wanted.iter().all(|(i, one, best)| {
            let ty = o.args[*i];
            category(ty) == *one && (!best || preferred(ty))
        })
    };
    if left.iter().any(fits) {
        left.retain(fits);
    }
}

/// Untyped arguments are of the type that all others have, if one candidate alone takes that.
fn by_known_type(left: &mut Vec<&Overload>, types: &[PgType]) {
    let mut known = types.iter().filter(|ty| **ty != PgType::Unknown);
    let Some(first) = known.next() else { return };
    if left.len() < 2 || known.any(|ty| ty != first) {
        return;
    }
    let fits = |o: &&&Overload| o.args.iter().all(|to| implicit(*first, *to));
    let fitting: Vec<&Overload> = left.iter().filter(fits).copied().collect();
    if fitting.len() == 1 {
        *left = fitting;
    }
}
