//! The operations on a list of grants.

use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::defs::ObjectId;
use crate::roles::{Grant, Rights, Sort};

/// The grants on a new object, if `PUBLIC` has these rights on it.
pub(crate) fn first_grants(owner: ObjectId, sort: Sort, of_everybody: Rights) -> Vec<Grant> {
    let grant = |to, rights| Grant { to, by: owner, rights, options: Rights::default() };
    let everybody = of_everybody.any().then(|| grant(None, of_everybody));
    everybody.into_iter().chain([grant(Some(owner), sort.all())]).collect()
}

pub(crate) fn add_grant(grants: &mut Vec<Grant>, new: &Grant) {
    match grants.iter_mut().find(|grant| (grant.to, grant.by) == (new.to, new.by)) {
        Some(grant) => {
            grant.rights = grant.rights.and(new.rights);
            grant.options = grant.options.and(new.options);
        }
        None => grants.push(new.clone()),
    }
}

/// Revokes what one role granted to another. Dependent grants are revoked with `cascade`, and are
/// an error without.
pub(crate) fn take_grant(
    grants: &mut Vec<Grant>,
    owner: ObjectId,
    old: &Grant,
    cascade: bool,
) -> SqlResult<()> {
    for grant in grants.iter_mut().filter(|grant| (grant.to, grant.by) == (old.to, old.by)) {
        if !old.options.any() {
            grant.rights = grant.rights.without(old.rights);
        }
        grant.options = grant.options.without(old.rights);
    }
    grants.retain(|grant| grant.rights.any());
    let Some(to) = old.to.filter(|to| *to != owner) else { return Ok(()) };
    let kept = grants.iter().filter(|grant| grant.to == Some(to));
    let kept = kept.fold(Rights::default(), |all, grant| all.and(grant.options));
    let lost = old.rights.without(kept);
    let on = grants.iter().filter(|grant| grant.by == to);
    let on = on.map(|grant| Grant {
        rights: Rights(grant.rights.0 & lost.0),
        options: Rights::default(),
        ..grant.clone()
    });
    let on: Vec<Grant> = on.filter(|grant| grant.rights.any()).collect();
    if !on.is_empty() && !cascade {
        return Err(SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            "dependent privileges exist",
        )
        .with_hint("Use CASCADE to revoke them too."));
    }
    on.iter().try_for_each(|grant| take_grant(grants, owner, grant, true))
}
