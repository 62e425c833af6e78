//! Keeps the login rules of a backup from locking everybody out.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::catalog::databases::MAIN;
use quorate_planner::catalog::roles::hba::{Client, HBA, Method, Rules};
use quorate_planner::catalog::roles::{RoleDef, SystemSettings};
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::pb;

/// Checks that a superuser can still log in from the machine of some node, under the
/// settings that a restore adds. `catalog` has the restored roles. A node with certificates always
/// admits that of the first role.
///
/// # Errors
/// `55000`
pub(super) fn check_logins(
    added: &SystemSettings,
    catalog: &Arc<CatalogSnapshot>,
    nodes: &[pb::NodeInfo],
) -> Result<(), SqlError> {
    let Some(rules) = added.0.get(HBA).filter(|_| quorate_proto::tls::node_certs().is_none())
    else {
        return Ok(());
    };
    let rules = Rules::stored(rules);
    let first = catalog.of(&None);
    let access = first.access();
    let databases = first.all_databases(MAIN);
    let addresses = nodes.iter().filter_map(|node| node.rpc_addr.parse::<SocketAddr>().ok());
    let addresses = addresses.map(|address| address.ip()).chain([IpAddr::V4(Ipv4Addr::LOCALHOST)]);
    let addresses = Vec::from_iter(addresses);
    let gets_in = |role: &RoleDef, address: &IpAddr| {
        databases.iter().any(|(_, database)| {
            let address = Some(*address);
            let client = Client { database, user: &role.name, address, is_encrypted: false };
            match rules.method(client, access) {
                Method::Trust => true,
                Method::Password | Method::Either => role.password.is_some(),
                Method::Certificate | Method::Reject => false,
            }
        })
    };
    let mut admins = access.roles().filter(|role| role.can.superuser && role.can.login);
    if admins.any(|role| addresses.iter().any(|address| gets_in(role, address))) {
        return Ok(());
    }
    let message = "the hba rules of the backup would lock every superuser out";
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail("This node has no certificates, and no rule admits one from a node's machine.")
        .with_hint(
            "Restore into a cluster with certificates, or first give this one its own rules with \
             ALTER SYSTEM SET hba. A restore keeps those.",
        ))
}
