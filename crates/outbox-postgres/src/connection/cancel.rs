//! Cancels the statement of an abandoned migration or adoption. PostgreSQL keeps running a statement after its client has
//! disconnected.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::StoreError;
use parking_lot::Mutex;
use sqlx::{AssertSqlSafe, raw_sql};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::server::Server;
use crate::error::{store_error, timed_out};

const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);

/// The cancellation requests that are in progress.
#[derive(Default)]
pub(crate) struct Cancellations(Mutex<Vec<JoinHandle<()>>>);

impl Cancellations {
    pub(crate) fn guard<'a>(&'a self, server: &'a Arc<Server>) -> CancelOnDrop<'a> {
        let tag = format!("/* outbox migration {:016x} */", rand::random::<u64>());
        CancelOnDrop { tag, is_armed: true, server, cancellations: self }
    }

    pub(crate) async fn wait(&self) {
        let tasks = std::mem::take(&mut *self.0.lock());
        for task in tasks {
            // The task logs its own failure.
            let _ = task.await;
        }
    }
}

/// A guard that cancels a running statement when the guard is dropped. The statement is identified
/// by a unique comment at its start.
pub(crate) struct CancelOnDrop<'a> {
    pub(crate) tag: String,
    is_armed: bool,
    server: &'a Arc<Server>,
    cancellations: &'a Cancellations,
}

impl CancelOnDrop<'_> {
    pub(crate) fn disarm(mut self) {
        self.is_armed = false;
    }
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        let (true, Ok(runtime)) = (self.is_armed, Handle::try_current()) else { return };
        let (server, tag) = (Arc::clone(self.server), std::mem::take(&mut self.tag));
        self.cancellations.0.lock().push(runtime.spawn(async move {
            if let Err(error) = cancel(&server, &tag).await {
                tracing::warn!(%error, "cannot cancel the migration; it may still be running on the server");
            }
        }));
    }
}

async fn cancel(server: &Server, tag: &str) -> Result<(), StoreError> {
    let mut connection = server.connect(CANCEL_TIMEOUT).await?;
    let sql = include_str!("../sql/migrations/migrations_cancel.sql").replace("{tag}", tag);
    let response = timeout(CANCEL_TIMEOUT, raw_sql(AssertSqlSafe(sql)).execute(&mut connection)).await;
    response.map_err(|_| timed_out("cancelling"))?.map(drop).map_err(store_error)
}
