//! Brings back a definition that was overwritten with that of a copy (rule D8).
//! The right one is among the old versions of its row, unless those were collected.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::changes::Past;
use quorate_planner::catalog::store::codec::{put_table, put_version};
use quorate_planner::catalog::{ObjectId, TableDef, decode_table, table_key};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, Span};
use quorate_proto::Timestamp;
use quorate_txn::keys::next_key;

use super::block_commit::take_turn;
use super::changer::SchemaChanger;
use super::reading::{check_writes, read_stored};

/// The last definition of a table before the one that it has now got its name.
async fn earlier_definition(txn: &Txn, id: ObjectId) -> Result<Option<TableDef>, SqlError> {
    let key = table_key(id);
    let history_after = Timestamp::ZERO.next();
    let past = Past { changes_after: Timestamp::ZERO, history_after };
    let page = txn.changes(Span::new(key.clone(), next_key(&key)), past).await?;
    let Some((_, row)) = page.rows.first() else { return Ok(None) };
    let name = decode_table(row)?.name;
    let versions = page.events.iter().rev().map(|event| decode_table(event.value.as_ref()?).ok());
    let mut earlier =
        versions.skip_while(|table| table.as_ref().is_some_and(|table| table.name == name));
    Ok(earlier.next().flatten())
}

impl SchemaChanger {
    /// Repairs a table whose definition was overwritten. If that is impossible, it stays damaged.
    pub(super) async fn repair(self: &Arc<Self>, id: ObjectId) -> Result<(), SqlError> {
        let txn = take_turn(&Txn::begin(self.kv.clone(), true), 0).await?;
        let whole = read_stored(&txn).await?;
        if !whole.damaged().any(|(table, damage)| table.id == id && damage.is_overwritten) {
            return Ok(());
        }
        let Some(table) = earlier_definition(&txn, id).await? else { return Ok(()) };
        let version = whole.version() + 1;
        let writes = [put_table(&table)?, put_version(version)];
        if check_writes(&whole, &writes).is_err() {
            return Ok(());
        }
        writes.into_iter().try_for_each(|write| txn.write(write))?;
        txn.commit_writes().await?;
        txn.end();
        tracing::warn!(table = table.name.dotted(), "an overwritten definition was brought back");
        self.announce_once(Some(version)).await
    }
}
