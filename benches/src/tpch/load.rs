//! The tables of TPC-H, filled from `tpchgen` by `COPY`.

use std::fmt::Display;
use std::io::Write as _;
use std::pin::pin;

use bytes::Bytes;
use futures::SinkExt as _;
use tokio_postgres::Client;
use tpchgen::generators::{
    CustomerGenerator, LineItemGenerator, NationGenerator, OrderGenerator, PartGenerator,
    PartSuppGenerator, RegionGenerator, SupplierGenerator,
};

use super::{SCHEMA, execute};
use crate::error::BenchError;
use crate::progress::Progress;

/// The size of one message of a `COPY`.
const CHUNK_BYTES: usize = 64 << 10;
/// The approximate number of all rows at scale 1.
const ROWS: f64 = 8_661_245.0;

const TABLES: [&str; 8] = [
    "region (r_regionkey int PRIMARY KEY, r_name text, r_comment text)",
    "nation (n_nationkey int PRIMARY KEY, n_name text, n_regionkey int, n_comment text)",
    "supplier (s_suppkey int PRIMARY KEY, s_name text, s_address text, s_nationkey int,
        s_phone text, s_acctbal numeric(15,2), s_comment text)",
    "customer (c_custkey int PRIMARY KEY, c_name text, c_address text, c_nationkey int,
        c_phone text, c_acctbal numeric(15,2), c_mktsegment text, c_comment text)",
    "part (p_partkey int PRIMARY KEY, p_name text, p_mfgr text, p_brand text, p_type text,
        p_size int, p_container text, p_retailprice numeric(15,2), p_comment text)",
    "partsupp (ps_partkey int, ps_suppkey int, ps_availqty int, ps_supplycost numeric(15,2),
        ps_comment text, PRIMARY KEY (ps_partkey, ps_suppkey))",
    "orders (o_orderkey int PRIMARY KEY, o_custkey int, o_orderstatus text,
        o_totalprice numeric(15,2), o_orderdate date, o_orderpriority text, o_clerk text,
        o_shippriority int, o_comment text)",
    "lineitem (l_orderkey int, l_partkey int, l_suppkey int, l_linenumber int,
        l_quantity numeric(15,2), l_extendedprice numeric(15,2), l_discount numeric(15,2),
        l_tax numeric(15,2), l_returnflag text, l_linestatus text, l_shipdate date,
        l_commitdate date, l_receiptdate date, l_shipinstruct text, l_shipmode text,
        l_comment text, PRIMARY KEY (l_orderkey, l_linenumber))",
];

/// The specification allows indexes on foreign keys.
const INDEXES: [&str; 2] = ["lineitem (l_partkey, l_suppkey)", "orders (o_custkey)"];

/// Replaces the tables, in a session whose search path is the benchmark's schema.
pub(super) async fn load(client: &Client, scale: f64) -> Result<(), BenchError> {
    execute(client, &format!("CREATE SCHEMA IF NOT EXISTS {SCHEMA}")).await?;
    execute(client, super::queries::DROP_VIEW).await?;
    let names = TABLES.map(|table| table.split_once(' ').map_or(table, |(name, _)| name));
    for (name, table) in names.iter().zip(TABLES) {
        execute(client, &format!("DROP TABLE IF EXISTS {SCHEMA}.{name}")).await?;
        execute(client, &format!("CREATE TABLE {SCHEMA}.{table}")).await?;
    }
    let copier = Copier { client, progress: Progress::new("loading", (ROWS * scale) as u64) };
    copier.copy("region", RegionGenerator::new(scale, 1, 1)).await?;
    copier.copy("nation", NationGenerator::new(scale, 1, 1)).await?;
    copier.copy("supplier", SupplierGenerator::new(scale, 1, 1)).await?;
    copier.copy("customer", CustomerGenerator::new(scale, 1, 1)).await?;
    copier.copy("part", PartGenerator::new(scale, 1, 1)).await?;
    copier.copy("partsupp", PartSuppGenerator::new(scale, 1, 1)).await?;
    copier.copy("orders", OrderGenerator::new(scale, 1, 1)).await?;
    copier.copy("lineitem", LineItemGenerator::new(scale, 1, 1)).await?;
    copier.progress.say(String::from("indexes and statistics"));
    for index in INDEXES {
        execute(client, &format!("CREATE INDEX ON {index}")).await?;
    }
    for name in names {
        execute(client, &format!("VACUUM ANALYZE {name}")).await?;
    }
    copier.progress.finish();
    Ok(())
}

struct Copier<'a> {
    client: &'a Client,
    progress: Progress,
}

impl Copier<'_> {
    /// Sends rows that are displayed with a `|` after each field.
    async fn copy(
        &self,
        table: &str,
        rows: impl IntoIterator<Item: Display>,
    ) -> Result<(), BenchError> {
        let failed = |error| BenchError::statement(format!("loading {table}"), &error);
        let statement = format!("COPY {table} FROM STDIN (DELIMITER '|')");
        let mut sink = pin!(self.client.copy_in::<_, Bytes>(&statement).await.map_err(failed)?);
        let mut rows = rows.into_iter();
        loop {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES + 1024);
            let mut count = 0;
            while chunk.len() < CHUNK_BYTES
                && let Some(row) = rows.next()
            {
                write!(chunk, "{row}").expect("writing to memory succeeds");
                chunk.pop();
                chunk.push(b'\n');
                count += 1;
            }
            if count == 0 {
                return sink.finish().await.map(drop).map_err(failed);
            }
            sink.send(chunk.into()).await.map_err(failed)?;
            self.progress.add(count);
        }
    }
}
