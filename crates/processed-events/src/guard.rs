//! Detects out-of-order events by tracking the highest `seq` of each aggregate.

use crate::table::{Table, named_table};

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
use crate::{Connection, ProcessedError, Transaction, connection::sealed::Handle, validate::validate_key};

/// Whether an event arrived in order relative to other events of its aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "check whether the event is in order before applying it"]
#[expect(clippy::exhaustive_enums, reason = "applications write or match it in full")]
pub enum Arrival {
    /// The event has the highest `seq` seen for its aggregate, and that `seq` has been recorded.
    InOrder,
    /// This event, or a later one of the same aggregate, has already been seen. Nothing was recorded.
    OutOfOrder {
        /// The highest `seq` seen for the aggregate.
        last: i64,
    },
}

impl Arrival {
    /// Returns `true` if the event is newer than all events previously seen for its aggregate.
    #[must_use]
    pub fn is_in_order(self) -> bool {
        self == Self::InOrder
    }
}

/// Detects out-of-order events, using a table that stores the highest `seq` seen for each aggregate.
///
/// Create it with [`for_consumer`](Self::for_consumer). Use a separate table for each combination of consumer and queue, because
/// events are not ordered across queues. Every database has its own sequence, so if you consume from several, give each
/// a `store.name` and pass [`EventMeta::qualified_aggregate_type`](crate::EventMeta::qualified_aggregate_type).
///
/// There is no default table, because a second consumer would find every event in it out of order:
///
/// ```compile_fail,E0599
/// let guard = processed_events::SeqGuard::default();
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeqGuard {
    table: Table,
}

named_table!(SeqGuard);

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
impl SeqGuard {
    /// Creates the table if it does not exist. Several consumers can call this concurrently.
    ///
    /// # Errors
    /// Returns the same errors as [`ProcessedEvents::migrate`](crate::ProcessedEvents::migrate).
    pub async fn migrate<C: Connection + ?Sized>(&self, connection: &mut C) -> Result<(), ProcessedError> {
        connection.handle().migrate(&self.table).await
    }

    /// Returns idempotent SQL that creates the table on MySQL or MariaDB, for use in a migration tool.
    #[cfg(feature = "mysql")]
    #[must_use]
    pub fn mysql_sql(&self) -> String {
        self.table.mysql_migration()
    }

    /// Records `seq` if it is the highest seen for the aggregate, and returns whether the event is in order.
    /// The update is part of the caller's transaction. Pass the event's [`position`](crate::EventMeta::position) as `seq`.
    ///
    /// The aggregate's row stays locked until the transaction ends, so the aggregate's events are applied one
    /// at a time. This lock does not block other aggregates. If a transaction handles several aggregates,
    /// process them in sorted order to avoid deadlocks.
    ///
    /// # Errors
    /// Returns [`ProcessedError::TooLarge`] if the aggregate type and id together exceed
    /// [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES),
    /// and [`ProcessedError::Invalid`] if either contains NUL. Errors of the transaction are the same as for
    /// [`ProcessedEvents::once`](crate::ProcessedEvents::once).
    pub async fn advance<T: Transaction + ?Sized>(
        &self,
        tx: &mut T,
        aggregate_type: &str,
        aggregate_id: &str,
        seq: i64,
    ) -> Result<Arrival, ProcessedError> {
        let key = validate_key(aggregate_type, aggregate_id)?;
        tx.handle().require_transaction().await?;
        let last = match tx.handle() {
            #[cfg(feature = "postgres")]
            Handle::Postgres(connection) => {
                if crate::postgres::advance(connection, &self.table, key, seq).await? {
                    return Ok(Arrival::InOrder);
                }
                crate::postgres::last_seen(connection, &self.table, key).await?
            }
            #[cfg(feature = "mysql")]
            Handle::MySql(connection) => {
                if crate::mysql::advance(connection, &self.table, key, seq).await? {
                    return Ok(Arrival::InOrder);
                }
                crate::mysql::last_seen(connection, &self.table, key).await?
            }
            #[cfg(feature = "_sqlite")]
            Handle::Sqlite(connection) => {
                if crate::sqlite::advance(connection, &self.table, key, seq).await? {
                    return Ok(Arrival::InOrder);
                }
                crate::sqlite::last_seen(connection, &self.table, key).await?
            }
        };
        Ok(Arrival::OutOfOrder { last })
    }
}
