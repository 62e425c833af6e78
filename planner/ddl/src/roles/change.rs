//! Creates, alters and drops roles.

use std::sync::Arc;

use quorate_catalog::kv::WriteOp;
use quorate_catalog::references::{Part, Referrer};
use quorate_catalog::roles::hba::{HBA, ONLY_DATABASE};
use quorate_catalog::roles::restricted::is_restricted;
use quorate_catalog::roles::{
    Access, Attributes, DatabaseSetting, FIRST, Grant, Membership, RoleDef, predefined,
};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, Link, ObjectId};
use quorate_types::datetime::parse_timestamp;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::text::cut_name;

use super::{NewPassword, RoleOp, RoleOptions};
use crate::messages::skip_if;

impl RoleOptions {
    fn apply(&self, role: &mut RoleDef) -> SqlResult<()> {
        let can = &mut role.can;
        for (wanted, attribute) in [
            (self.superuser, &mut can.superuser),
            (self.inherit, &mut can.inherit),
            (self.create_role, &mut can.create_role),
            (self.create_db, &mut can.create_db),
            (self.login, &mut can.login),
            (self.replication, &mut can.replication),
            (self.bypass_rls, &mut can.bypass_rls),
        ] {
            *attribute = wanted.unwrap_or(*attribute);
        }
        if let Some(most) = self.sessions_max {
            role.sessions_max = u32::try_from(most).ok();
        }
        match &self.password {
            Some(NewPassword::Proof(proof)) => role.password = Some(proof.clone()),
            Some(NewPassword::None) => role.password = None,
            Some(NewPassword::Plain(_)) => return Err(SqlError::internal("a plain password")),
            None => {}
        }
        if let Some(text) = &self.valid_until {
            let until = parse_timestamp(text, true)?;
            role.valid_until_us = Some(until).filter(|until| *until != i64::MAX);
        }
        if role.id == FIRST && !(role.can.superuser && role.can.login) {
            let message = "the first role stays a superuser that can log in";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        Ok(())
    }
}

impl RoleOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let access = catalog.access();
        match self {
            Self::Create { name, options, member_of, members } => {
                create(access, cut_name(name), id, (options, member_of, members), change)
            }
            Self::Alter { name, options } => {
                let mut role = RoleDef::clone(access.expect_role(name)?);
                options.apply(&mut role)?;
                put(&role, change)
            }
            Self::Rename(name, to) => {
                let role = access.expect_role(name)?;
                check_name(access, to)?;
                put(&RoleDef { name: cut_name(to).to_owned(), ..RoleDef::clone(role) }, change)
            }
            Self::Set { name, setting, value, keeps_restricted } => {
                let mut role = RoleDef::clone(access.expect_role(name)?);
                let changed = setting.as_deref();
                role.settings.retain(|(name, _)| stays(name, changed, *keeps_restricted));
                let set = setting.clone().zip(value.clone());
                role.settings.extend(set);
                put(&role, change)
            }
            Self::SetForAll { setting, value } => {
                let mut system = access.system.clone();
                // Resetting all settings keeps the authentication rules: they must be reset by
                // name.
                system.0.retain(|name, _| setting.as_ref().map_or(name == HBA, |set| set != name));
                system.0.extend(setting.clone().zip(value.clone()));
                change.writes.push(codec::put_system(&system)?);
                Ok(())
            }
            Self::SetInDatabase { database, role, setting, value, keeps_restricted } => {
                let role = role.as_ref().map(|name| access.expect_role(name)).transpose()?;
                let role = role.map(|role| role.id);
                let mut def = access.row_of(catalog.database_named(database)?);
                let is_other = |known: &str| stays(known, setting.as_deref(), *keeps_restricted);
                def.settings.retain(|setting| setting.role != role || is_other(&setting.name));
                let new = setting.clone().zip(value.clone());
                def.settings.extend(new.map(|(name, value)| DatabaseSetting { role, name, value }));
                codec::put_access(&def).map(|write| change.writes.push(write))
            }
            Self::LimitDatabase { database, sessions_max } => {
                let mut def = access.row_of(catalog.database_named(database)?);
                def.sessions_max = *sessions_max;
                codec::put_access(&def).map(|write| change.writes.push(write))
            }
            Self::Drop { names, if_exists } => {
                for name in names {
                    drop_role(catalog, name, (names, *if_exists), change)?;
                }
                Ok(())
            }
            Self::Members { roles, members, revoke, admin, alters_group: _ } => {
                let of = roles.iter().map(|name| access.expect_role(name).map(|role| role.id));
                let of = of.collect::<SqlResult<Vec<_>>>()?;
                for member in members {
                    let mut role = RoleDef::clone(access.expect_role(member)?);
                    for of in &of {
                        let how = if *revoke { None } else { Some(*admin) };
                        join(access, &mut role, *of, (how, *revoke && *admin))?;
                    }
                    put(&role, change)?;
                }
                Ok(())
            }
        }
    }
}

/// Whether a stored setting outlasts the change of one setting, or `RESET ALL`. A role's limit to
/// one database must be reset by name.
fn stays(stored: &str, changed: Option<&str>, keeps_restricted: bool) -> bool {
    match changed {
        Some(changed) => changed != stored,
        None if keeps_restricted => is_restricted(&stored.to_ascii_lowercase()),
        None => stored == ONLY_DATABASE,
    }
}

fn refuse_predefined(role: &RoleDef) -> SqlResult<()> {
    let reserved = |_| {
        Err(SqlError::new(
            SqlState::RESERVED_NAME,
            format!("role name \"{}\" is reserved", role.name),
        ))
    };
    predefined::oid(role.id).map_or(Ok(()), reserved)
}

fn put(role: &RoleDef, change: &mut CatalogChange) -> SqlResult<()> {
    refuse_predefined(role)?;
    change.writes.push(codec::put_role(role)?);
    Ok(())
}

fn check_name(access: &Access, name: &str) -> SqlResult<()> {
    if access.role_named(cut_name(name)).is_some() {
        let message = format!("role \"{name}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    if name.starts_with("pg_") || matches!(name, "public" | "none") {
        let message = format!("role name \"{name}\" is reserved");
        return Err(SqlError::new(SqlState::RESERVED_NAME, message));
    }
    Ok(())
}

type New<'a> = (&'a RoleOptions, &'a [String], &'a [(String, bool)]);

fn create(
    access: &Access,
    name: &str,
    id: ObjectId,
    (options, member_of, members): New<'_>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    check_name(access, name)?;
    let can = Attributes { inherit: true, ..Attributes::default() };
    let mut role = RoleDef::new(id, name, can);
    options.apply(&mut role)?;
    for of in member_of {
        role.member_of.push(Membership { of: access.expect_role(of)?.id, admin: false });
    }
    put(&role, change)?;
    for (member, admin) in members {
        let mut member = RoleDef::clone(access.expect_role(member)?);
        member.member_of.push(Membership { of: id, admin: *admin });
        put(&member, change)?;
    }
    Ok(())
}

/// Makes a role a member of another, with or without `ADMIN OPTION`; `None` revokes the membership,
/// or with `option_alone` only that option.
fn join(
    access: &Access,
    role: &mut RoleDef,
    of: ObjectId,
    (how, option_alone): (Option<bool>, bool),
) -> SqlResult<()> {
    let Some(admin) = how else {
        match role.member_of.iter_mut().find(|member| member.of == of) {
            Some(member) if option_alone => member.admin = false,
            _ => role.member_of.retain(|member| member.of != of),
        }
        return Ok(());
    };
    if access.may_become(of, role.id) && !access.is_superuser(of) || of == role.id {
        let of = access.name_of(of);
        let member = &role.name;
        let message = format!("role \"{of}\" is a member of role \"{member}\"");
        return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
    }
    match role.member_of.iter_mut().find(|member| member.of == of) {
        Some(member) => member.admin |= admin,
        None => role.member_of.push(Membership { of, admin }),
    }
    Ok(())
}

fn drop_role(
    catalog: &CatalogSnapshot,
    name: &str,
    (dropped, if_exists): (&[String], bool),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let access = catalog.access();
    let role = match access.expect_role(name) {
        Ok(role) => role,
        Err(missing) => return skip_if(if_exists, missing, change),
    };
    refuse_predefined(role)?;
    if role.id == FIRST {
        let message = "the first role cannot be dropped";
        return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
    }
    let mut uses = Vec::new();
    for def in access.objects() {
        let named = def.named_roles().contains(&(Part::Grant, role.id));
        let what = catalog.object_in_words(def.on);
        let defaults = def
            .defaults
            .iter()
            .filter(|privileges| privileges.roles().any(|named| named == role.id));
        let makers = defaults.map(|privileges| access.name_of(privileges.maker));
        uses.extend(makers.map(|maker| format!("default privileges of role {maker}")));
        let is_grantee = |grants: &[Grant]| grants.iter().any(|grant| grant.to == Some(role.id));
        for entry in def.built_in.iter().filter(|entry| is_grantee(&entry.grants)) {
            uses.push(format!("privileges for {} {}", entry.object.word(), entry.object.name()));
        }
        if def.owner == role.id {
            uses.push(format!("owner of {what}"));
        } else if named {
            uses.push(format!("privileges for {what}"));
        }
    }
    for table in catalog.linked_tables(Link::Policies) {
        let named = table.rules.policies.iter().filter(|policy| policy.roles.contains(&role.id));
        let table = catalog.described(table.id);
        uses.extend(named.map(|policy| format!("target of policy {} on {table}", policy.name)));
    }
    if !uses.is_empty() {
        let message =
            format!("role \"{name}\" cannot be dropped because some objects depend on it");
        return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(uses.join("\n"))
            .with_hint("REASSIGN OWNED gives its objects to others, DROP OWNED drops the rest."));
    }
    let stays = |other: &&Arc<RoleDef>| !dropped.contains(&other.name);
    let changes = |other: &&Arc<RoleDef>| {
        other.member_of.iter().any(|m| m.of == role.id)
            || other.id == FIRST && !other.outlived_others
    };
    for member in access.roles().filter(stays).filter(changes) {
        let mut member = RoleDef { outlived_others: member.id == FIRST, ..RoleDef::clone(member) };
        let gone = dropped.iter().filter_map(|name| access.role_named(name)).map(|role| role.id);
        let gone: Vec<ObjectId> = gone.collect();
        member.member_of.retain(|of| !gone.contains(&of.of));
        put(&member, change)?;
    }
    change.writes.push(WriteOp::delete(codec::role_key(role.id)));
    Ok(())
}
