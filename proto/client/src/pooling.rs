//! Tells a session of one's own from one that a pooler shares with other clients.

use crate::{ClientError, Target, Wire};

const PROCESS: &str = "SELECT pg_catalog.pg_backend_pid()";

impl Wire {
    async fn serving_process(&mut self) -> Result<String, ClientError> {
        Ok(self.row(PROCESS).await?.text(0).to_owned())
    }

    /// Whether the server's session changes between transactions, or serves another client too.
    async fn is_shared(&mut self, target: &Target) -> Result<bool, ClientError> {
        let process = self.serving_process().await?;
        // A pooler or a proxy announces a process of its own invention.
        if process == self.process_id().to_string() {
            return Ok(false);
        }
        if self.serving_process().await? != process {
            return Ok(true);
        }
        let mut other = Self::connect(&target.only_at(self)).await?;
        let is_shared = match other.row(&format!("BEGIN; {PROCESS}")).await {
            Ok(row) => row.text(0) == process || self.serving_process().await? != process,
            // A pooler that shares a session after each statement refuses the transaction.
            Err(_) => return Ok(true),
        };
        other.run("ROLLBACK").await?;
        other.close().await;
        Ok(is_shared)
    }

    /// Like [`Self::connect`], for a client that changes the state of its session.
    ///
    /// # Errors
    /// Also if the session may be shared. Its state has not been changed then.
    pub async fn connect_alone(target: &Target) -> Result<Self, ClientError> {
        let mut wire = Self::connect(target).await?;
        let replicates = target.parameters.iter().any(|(name, _)| *name == "replication");
        if !replicates && wire.is_shared(target).await? {
            return Err(ClientError::Address(format!(
                "{} is a pooler that shares its sessions between clients; name the server itself",
                wire.server()
            )));
        }
        Ok(wire)
    }
}
