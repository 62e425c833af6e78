//! What the SQL side does after ranges have lost their majority (rule U1): ids and sequences move
//! past the values in use, and the next backup becomes a full one.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_kvclient::internal::write_all;
use quorate_maintenance::backup::recovery_key;
use quorate_planner::catalog::{CatalogSnapshot, SequenceDef, catalog_span};
use quorate_planner::ddl::apply::FIRST_UNUSED_ID;
use quorate_planner::error::SqlError;
use quorate_planner::kv::{Span, WriteOp};
use quorate_planner::names::identifier_sql;

use crate::Gateway;
use crate::session::local::LocalSession;

impl Gateway {
    /// Finishes the recovery of these spans. The call may be repeated.
    ///
    /// # Errors
    /// A range does not answer.
    pub fn finish_recovery<'a>(
        self: &'a Arc<Self>,
        spans: &'a [Span],
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            self.ready().await?;
            let catalog = self.catalog.refresh().await?;
            let tables = catalog.tables().flat_map(|table| [table.id, table.storage_id.unmarked()]);
            let others = (catalog.sequences().map(|sequence| sequence.id))
                .chain(catalog.views().map(|view| view.id))
                .chain(catalog.types().map(|def| def.id))
                .chain(catalog.collations().map(|def| def.id))
                .chain(catalog.all_listed().map(|def| def.id).filter(|id| id.0 < FIRST_UNUSED_ID))
                .chain(catalog.routines().map(|routine| routine.id));
            let is_recovered = |keys: &Span| {
                let meets = |span: &Span| span.end.is_empty() || keys.start < span.end;
                spans.iter().any(|span| span.start < keys.end && meets(span))
            };
            let has_lost_definitions = is_recovered(&catalog_span());
            let unknown =
                self.schema.account_for_unknown_storage(&*self.markers, has_lost_definitions);
            let unknown = unknown.await?;
            let largest = tables.chain(others).map(|id| id.0).fold(unknown, u64::max);
            let mut count = 1;
            while let Some(behind) = largest.checked_sub(self.cluster.allocate_ids(count).await?) {
                count = behind + 1;
            }
            for sequence in catalog.sequences().filter(|sequence| !sequence.cycle) {
                if is_recovered(&Span::of_prefix(sequence.key())) {
                    let used = self.last_value_used(&catalog, sequence).await?;
                    self.sequences.skip_lost_values(sequence, used).await?;
                }
            }
            self.slots.lose_all().await?;
            self.subscriptions.disable_all().await?;
            let now = self.kv.clock().now().bound_after(self.kv.clock().max_offset());
            write_all(&self.kv, vec![WriteOp::put(recovery_key(), now.0.to_be_bytes().to_vec())])
                .await
        })
    }

    /// The furthest value of a sequence in the integer column that owns it.
    async fn last_value_used(
        self: &Arc<Self>,
        catalog: &CatalogSnapshot,
        sequence: &SequenceDef,
    ) -> Result<Option<i64>, SqlError> {
        let Some((table, column)) = sequence.owner.and_then(|(table, column)| {
            let table = catalog.table_by_id(table)?;
            Some((
                table,
                table.columns.iter().find(|known| known.id == column && known.ty.is_integer())?,
            ))
        }) else {
            return Ok(None);
        };
        let database = table.name.database().unwrap_or(self.database());
        let function = if sequence.increment > 0 { "max" } else { "min" };
        let column = identifier_sql(&column.name);
        let table = table.name.without_database().sql_with_schema();
        let min = sequence.min;
        let max = sequence.max;
        let query = format!(
            "SELECT pg_catalog.{function}({column}) FROM {table} \
             WHERE {column} BETWEEN {min} AND {max}"
        );
        match LocalSession::of_first_user(self, database)?.query(&query).await {
            Ok(found) => Ok(found.rows.iter().flatten().flatten().find_map(|row| row.parse().ok())),
            // For example, the temporary table of a session that is gone.
            Err(error) if error.sqlstate.code().starts_with(['0', '3', '4']) => {
                tracing::warn!(%error, table, "a sequence was not compared with its column");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
