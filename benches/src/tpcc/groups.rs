//! Keeps each warehouse in one range, with Quorate's shard groups, and finds its node.

use clap::ValueEnum;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tokio_postgres::{Client, Row};

use super::Scale;
use super::schema::{HISTORY, ITEM, Table};
use crate::args::CommonArgs;
use crate::db::server_name;
use crate::error::BenchError;
use crate::server::Server;

/// Which server a terminal connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Connect {
    /// The servers in turn
    InTurn,
    /// The one that leads its warehouse (Quorate only)
    Near,
    /// A random one, with equally many terminals on each
    Anywhere,
}

/// The storage parameters of a table: a bucket for each warehouse, and the items on every node.
pub fn parameters(table: &Table, scale: &Scale) -> String {
    let key = match table.name {
        name if name == ITEM.name => return String::from(" WITH (reference = true)"),
        name if name == HISTORY.name => "h_w_id",
        _ => table.key[0],
    };
    let bounds: Vec<String> = (2..=scale.warehouses.max(2)).map(|w| w.to_string()).collect();
    let bounds = bounds.join(",");
    format!(" WITH (shard_key = {key}, shard_group = tpcc, shard_bounds = '{{{bounds}}}')")
}

async fn rows(client: &Client, sql: &str) -> Result<Vec<Row>, BenchError> {
    client.query(sql, &[]).await.map_err(|error| BenchError::statement(sql, &error))
}

/// Gives each warehouse a range, and has the nodes lead them in turn.
pub async fn place(client: &Client, scale: &Scale) -> Result<(), BenchError> {
    let nodes = rows(client, "SHOW NODES").await?;
    let nodes =
        nodes.iter().filter(|node| matches!(node.get::<_, &str>("state"), "up" | "catching up"));
    let nodes = nodes.map(|node| node.get::<_, i64>("node")).cycle();
    for (warehouse, node) in (1..=scale.warehouses).zip(nodes) {
        let sql = format!("ALTER TABLE warehouse ISOLATE VALUES ({warehouse}) TO NODE {node}");
        rows(client, &sql).await?;
    }
    Ok(())
}

/// The server that leads a warehouse.
async fn leader(client: &Client, servers: &[Server], warehouse: i32) -> Result<usize, BenchError> {
    let sql = format!("SHOW LEADER FROM TABLE warehouse FOR VALUES ({warehouse})");
    let address: Option<String> = rows(client, &sql).await?.first().and_then(|row| row.get("sql"));
    let address = address.unwrap_or_else(|| String::from("an unknown address"));
    let is_there = |server: &Server| server_name(server).starts_with(&format!("{address}/"));
    servers.iter().position(is_there).ok_or_else(|| {
        BenchError::Usage(format!(
            "warehouse {warehouse} is led at {address}, which no --url names"
        ))
    })
}

impl Connect {
    /// The server of each terminal.
    pub(super) async fn servers(
        self,
        client: &Client,
        args: &CommonArgs,
        scale: &Scale,
    ) -> Result<Vec<usize>, BenchError> {
        let (servers, terminals) = (args.servers()?, args.terminals as usize);
        let mut chosen = Vec::new();
        match self {
            Self::InTurn | Self::Anywhere => chosen.extend(0..servers.len()),
            Self::Near => {
                for warehouse in (1..=scale.warehouses).take(terminals) {
                    chosen.push(leader(client, &servers, warehouse).await?);
                }
            }
        }
        let mut chosen: Vec<usize> = chosen.into_iter().cycle().take(terminals).collect();
        if self == Self::Anywhere {
            chosen.shuffle(&mut StdRng::seed_from_u64(args.seed));
        }
        Ok(chosen)
    }
}
