//! The privileges that roles have through memberships.

use quorate_catalog::ObjectId;
use quorate_catalog::roles::{
    Access, AccessDef, Attributes, FIRST, Grant, Membership, On, Rights, RoleDef, Sort,
};

fn role(id: u64, member_of: &[u64], inherit: bool) -> RoleDef {
    let first = RoleDef::clone(Access::default().role(FIRST).expect("it always exists"));
    let can = Attributes { superuser: false, inherit, ..first.can };
    let member = |of: &u64| Membership { of: ObjectId(*of), admin: false };
    let member_of = member_of.iter().map(member).collect();
    RoleDef { id: ObjectId(id), name: format!("r{id}"), can, member_of, ..first }
}

#[test]
fn rights_come_with_memberships_unless_they_are_not_inherited() {
    let on = On::Object(ObjectId(100));
    let grant = |to: Option<u64>, rights| Grant {
        to: to.map(ObjectId),
        by: FIRST,
        rights,
        options: Rights::default(),
    };
    let grants = vec![grant(Some(1), Rights::SELECT), grant(None, Rights::DELETE)];
    let def = AccessDef {
        sessions_max: None,
        on,
        owner: ObjectId(4),
        was_given: false,
        grants: Some(grants),
        columns: vec![],
        settings: vec![],
        defaults: vec![],
        extensions: vec![],
        listed: vec![],
        built_in: vec![],
        comment: None,
    };
    let roles = vec![role(1, &[], true), role(2, &[1], true), role(3, &[1], false)];
    let access = Access::new(roles, vec![def]);
    let rights = |id| access.rights(ObjectId(id), on, Sort::Table);
    assert_eq!(rights(2), Rights::SELECT.and(Rights::DELETE));
    assert_eq!(rights(3), Rights::DELETE);
    assert_eq!(rights(0), Sort::Table.all());
    assert!(access.may_become(ObjectId(3), ObjectId(1)));
    assert!(!access.has_rights_of(ObjectId(3), ObjectId(1)));
    assert_eq!(access.rights(ObjectId(2), On::Object(ObjectId(7)), Sort::Table), Rights::default());
    let public = access.rights(ObjectId(2), On::Public(ObjectId(0)), Sort::Schema);
    assert_eq!(public, Rights::USAGE);
}
