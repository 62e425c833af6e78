//! A connection of the mixed workload. Its statements have no time limit, because loads and
//! restores are slow and a node may pause for minutes.

use bytes::Bytes;
use futures::SinkExt as _;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::schema::SCHEMA;
use crate::db::connect;
use crate::error::explain;
use crate::server::Server;
use crate::verify::session::Rows;

/// Stands in the place of an SQLSTATE if an answer does not have the expected form.
const MALFORMED: &str = "malformed";

/// A statement that has failed.
#[derive(Debug)]
pub struct Failed {
    /// The SQLSTATE; `None` if the connection was lost.
    pub code: Option<String>,
    pub message: String,
}

impl From<tokio_postgres::Error> for Failed {
    fn from(error: tokio_postgres::Error) -> Self {
        Self { code: error.code().map(|code| code.code().to_owned()), message: explain(&error) }
    }
}

fn malformed(sql: &str) -> Failed {
    Failed { code: Some(MALFORMED.to_owned()), message: format!("an unexpected answer to {sql}") }
}

/// A session whose search path has the tables of the workload.
pub struct Connection {
    pub server: Server,
    client: Client,
}

impl Connection {
    pub async fn open(server: &Server) -> Result<Self, Failed> {
        let client = connect(server).await;
        let client = client.map_err(|error| Failed { code: None, message: error.to_string() })?;
        let connection = Self { server: server.clone(), client };
        connection.run(&format!("SET search_path = {SCHEMA}")).await?;
        Ok(connection)
    }

    pub async fn run(&self, sql: &str) -> Result<(), Failed> {
        Ok(self.client.batch_execute(sql).await?)
    }

    /// The rows of a query as text.
    pub async fn rows(&self, sql: &str) -> Result<Rows, Failed> {
        let cells = |message: &SimpleQueryMessage| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            Some((0..row.len()).map(|at| row.get(at).unwrap_or_default().to_owned()).collect())
        };
        Ok(self.client.simple_query(sql).await?.iter().filter_map(cells).collect())
    }

    /// The rows of a query whose columns are integers.
    pub async fn numbers<const N: usize>(&self, sql: &str) -> Result<Vec<[i64; N]>, Failed> {
        let parsed = |row: &Vec<String>| {
            let cells: Option<Vec<i64>> = row.iter().map(|cell| cell.parse().ok()).collect();
            <[i64; N]>::try_from(cells?).ok()
        };
        let rows: Option<Vec<_>> = self.rows(sql).await?.iter().map(parsed).collect();
        rows.ok_or_else(|| malformed(sql))
    }

    /// The only row of such a query.
    pub async fn row<const N: usize>(&self, sql: &str) -> Result<[i64; N], Failed> {
        match self.numbers(sql).await?[..] {
            [only] => Ok(only),
            _ => Err(malformed(sql)),
        }
    }

    /// Runs `COPY … FROM STDIN` with these pieces of a file.
    pub async fn copy(
        &self,
        sql: &str,
        pieces: impl Iterator<Item = String>,
    ) -> Result<(), Failed> {
        let mut sink = Box::pin(self.client.copy_in::<_, Bytes>(sql).await?);
        for piece in pieces {
            sink.send(Bytes::from(piece)).await?;
        }
        sink.as_mut().finish().await?;
        Ok(())
    }
}
