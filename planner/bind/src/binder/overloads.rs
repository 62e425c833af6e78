//! Chooses among the routines of a name, and gives types to polymorphic arguments.

use std::sync::Arc;

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::routines::{Mode, RoutineDef, RoutineKind, RoutineType};
use quorate_functions::call::Arg;
use quorate_functions::registry::Overload;
use quorate_functions::resolve::common::{Choice, choose, common_type};
use quorate_types::array::{array_of, element_of};
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::pseudo::Pseudo;
use quorate_types::{PgType, RowType};

use crate::tree::Expr;

/// The bound arguments of a call, as they were written.
pub(super) struct Arguments {
    pub positional: Vec<Expr>,
    pub named: Vec<(String, Expr)>,
    /// Whether the last one is an array that `VARIADIC` precedes.
    pub is_variadic: bool,
}

impl Arguments {
    pub fn values(&self) -> impl Iterator<Item = &Expr> {
        self.positional.iter().chain(self.named.iter().map(|(_, value)| value))
    }

    /// The call as messages show it.
    pub fn shown(&self, function: &str) -> String {
        let positional = self.positional.iter().map(|value| value.ty.sql_name().to_owned());
        let named =
            self.named.iter().map(|(name, value)| format!("{name} => {}", value.ty.sql_name()));
        format!("{function}({})", positional.chain(named).collect::<Vec<_>>().join(", "))
    }
}

/// A routine that can take the arguments of a call.
pub(super) struct Candidate {
    pub def: Arc<RoutineDef>,
    /// For each written argument, the place of the declared one.
    pub places: Vec<usize>,
    /// Whether the last written arguments are the elements of a variadic one.
    pub is_spread: bool,
    /// What `anyelement` and `anycompatible` stand for.
    element: Option<PgType>,
    compatible: Option<PgType>,
    /// The types that the written arguments are converted to.
    pub wanted: Vec<PgType>,
}

impl Candidate {
    /// `None` if the numbers, names or polymorphic types of the arguments do not fit.
    fn new(def: &Arc<RoutineDef>, written: &Arguments, catalog: &CatalogSnapshot) -> Option<Self> {
        let declared = &def.arguments;
        let is_passed =
            |place: &usize| declared[*place].mode.is_input() || def.kind == RoutineKind::Procedure;
        let passed: Vec<usize> = (0..declared.len()).filter(is_passed).collect();
        let is_spread = passed.last().is_some_and(|last| declared[*last].mode == Mode::Variadic)
            && !written.is_variadic
            && written.named.is_empty()
            && written.positional.len() >= passed.len();
        let place = |number| passed.get(number).or(passed.last().filter(|_| is_spread)).copied();
        let mut places: Vec<usize> =
            (0..written.positional.len()).map(place).collect::<Option<_>>()?;
        for (name, _) in &written.named {
            let place = passed.iter().find(|place| declared[**place].name.as_ref() == Some(name));
            places.push(*place.filter(|place| !places.contains(place))?);
        }
        if passed.iter().any(|place| !places.contains(place) && declared[*place].default.is_none())
        {
            return None;
        }
        let def = Arc::clone(def);
        let wanted = Vec::new();
        let mut candidate =
            Self { def, places, is_spread, element: None, compatible: None, wanted };
        candidate.substitute(written)?;
        for (place, value) in candidate.places.iter().zip(written.values()) {
            let ty = match declared[*place].ty {
                RoutineType::Pseudo(Pseudo::Record) => RowType::in_type(value.ty)?.ty(),
                // A literal alone does not decide a polymorphic type. That is reported later.
                ty if ty.is_polymorphic() => candidate.type_of(ty, catalog).unwrap_or(PgType::Text),
                ty => candidate.type_of(ty, catalog).ok()?,
            };
            candidate.wanted.push(if candidate.is_element(*place) {
                element_of(ty).unwrap_or(ty)
            } else {
                ty
            });
        }
        Some(candidate)
    }

    /// Whether the values for a declared argument are the elements of its array.
    pub fn is_element(&self, place: usize) -> bool {
        self.is_spread && self.def.arguments[place].mode == Mode::Variadic
    }

    /// Finds the types that the polymorphic ones stand for.
    fn substitute(&mut self, written: &Arguments) -> Option<()> {
        let mut compatible = Vec::new();
        for (place, value) in self.places.iter().zip(written.values()) {
            let RoutineType::Pseudo(pseudo) = self.def.arguments[*place].ty else { continue };
            let ty = match (pseudo, value.ty.without_modifier()) {
                _ if !pseudo.is_polymorphic() => continue,
                (Pseudo::AnyArray | Pseudo::AnyCompatibleArray, ty)
                    if ty != PgType::Unknown && !self.is_element(*place) =>
                {
                    element_of(ty)?.without_modifier()
                }
                (Pseudo::AnyNonArray, ty) if element_of(ty).is_some() => return None,
                (Pseudo::AnyEnum, ty) if !matches!(ty, PgType::Enum(_) | PgType::Unknown) => {
                    return None;
                }
                (_, ty) => ty,
            };
            if matches!(pseudo, Pseudo::AnyCompatible | Pseudo::AnyCompatibleArray) {
                compatible.push(Arg { ty, literal: None });
            } else if ty != PgType::Unknown && *self.element.get_or_insert(ty) != ty {
                return None;
            }
        }
        if !compatible.is_empty() {
            self.compatible = Some(common_type("arguments", &compatible).ok()?);
        }
        Some(())
    }

    /// The type of values for a declaration.
    pub fn type_of(&self, ty: RoutineType, catalog: &CatalogSnapshot) -> SqlResult<PgType> {
        let known = match ty {
            RoutineType::Pseudo(Pseudo::AnyCompatible | Pseudo::AnyCompatibleArray) => {
                self.compatible
            }
            ty if ty.is_polymorphic() => self.element,
            // A record of unknown fields is passed as its text.
            ty => return Ok(ty.values(catalog)?.unwrap_or(PgType::Text)),
        };
        let known = known.ok_or_else(|| {
            let message = "could not determine polymorphic type because input has type unknown";
            SqlError::new(SqlState::DATATYPE_MISMATCH, message)
        })?;
        match ty {
            RoutineType::Pseudo(Pseudo::AnyArray | Pseudo::AnyCompatibleArray) => array_of(known),
            _ => Ok(known),
        }
    }

    /// Of two candidates that want the same types, the lower rank is chosen.
    fn rank(&self) -> Rank {
        let is_polymorphic = self.def.inputs().any(|argument| argument.ty.is_polymorphic());
        Rank { is_polymorphic, is_spread: self.is_spread }
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_polymorphic: bool,
    is_spread: bool,
}

/// The routine that a call means; `None` if none fits.
///
/// # Errors
/// `42725` if several fit equally well.
pub(super) fn chosen(
    routines: &[&Arc<RoutineDef>],
    (name, written): (&str, &Arguments),
    catalog: &CatalogSnapshot,
) -> SqlResult<Option<Candidate>> {
    let mut all: Vec<Candidate> =
        routines.iter().filter_map(|def| Candidate::new(def, written, catalog)).collect();
    all.sort_by_key(Candidate::rank);
    let mut overloads: Vec<Overload> = Vec::new();
    for candidate in &all {
        if overloads.iter().all(|known| known.args != candidate.wanted) {
            overloads.push(Overload { args: candidate.wanted.clone(), ret: PgType::Unknown });
        }
    }
    // A row constructor takes any composite type with as many fields.
    let as_arg = |(place, value): (usize, &Expr)| {
        let width = RowType::in_type(value.ty)
            .filter(|row| row.is_anonymous())
            .map(|row| row.types().len());
        let mut rows =
            overloads.iter().filter_map(|overload| RowType::in_type(overload.args[place]));
        let is_exact = overloads.iter().any(|overload| overload.args[place] == value.ty);
        let fitting = rows.find(|row| !is_exact && Some(row.types().len()) == width);
        fitting.map_or_else(|| value.as_arg(), |row| Arg { ty: row.ty(), literal: None })
    };
    let args: Vec<Arg> = written.values().enumerate().map(as_arg).collect();
    match choose(&args, false, overloads.iter()) {
        Choice::None => return Ok(None),
        Choice::One(overload) => all.retain(|candidate| candidate.wanted == overload.args),
        Choice::Several => all.clear(),
    }
    let mut best = all.into_iter();
    match (best.next(), best.next()) {
        (Some(first), second)
            if second.as_ref().is_none_or(|candidate| first.rank() < candidate.rank()) =>
        {
            Ok(Some(first))
        }
        _ => {
            let message = format!("function {} is not unique", written.shown(name));
            let hint = "Could not choose a best candidate function. You might need to add explicit \
type casts.";
            Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message)
                .about(Mention::Function, name)
                .with_hint(hint))
        }
    }
}
