//! Binds the default and the conditions of a domain.

use quorate_catalog::expressions::texts::Role;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;

use super::{NewKind, TypeAlteration, TypeOp};
use crate::bind::{Build, settle_default};

impl TypeOp {
    pub(crate) fn bind(&mut self, build: &Build<'_>) -> SqlResult<()> {
        match self {
            Self::Create { kind: NewKind::Domain { ty, default, checks, .. }, .. } => {
                let (ty, _) = ty.resolve(build.catalog)?;
                if let Some(default) = default {
                    settle_default(default, "value", ty, build)?;
                }
                let role = Role::DomainCheck(ty);
                checks.iter_mut().try_for_each(|check| build.resolve(&mut check.sql, None, &role))
            }
            Self::Alter { name, alteration, .. } => settle_domain(name, alteration, build),
            _ => Ok(()),
        }
    }
}

pub(crate) fn settle_domain(
    name: &QualifiedName,
    alteration: &mut TypeAlteration,
    build: &Build<'_>,
) -> SqlResult<()> {
    let Some(ty) = build.catalog.user_type(name).map(|def| def.ty()) else { return Ok(()) };
    match alteration {
        TypeAlteration::SetDefault(Some(new)) => settle_default(new, "value", ty, build).map(drop),
        TypeAlteration::AddCheck(new) => build.resolve(&mut new.sql, None, &Role::DomainCheck(ty)),
        _ => Ok(()),
    }
}
