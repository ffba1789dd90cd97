//! An application's transaction that locks waiting rows during a claim. Only their own keys may wait for it.

use outbox_tests::contract::Writer;
use rand::RngExt;
use rand::seq::IteratorRandom;

use super::case::Case;
use super::reference::{State, UNIQUE_PREFIX};

/// Claims that find only locked rows stay `Busy`. Any other reason for that outcome ends within this many.
pub(super) const MAX_CLAIMS_BESIDE_LOCKS: usize = 30;

impl Case<'_> {
    /// Sometimes locks random rows. Unique jobs stay unlocked, because the model expects them to be merged.
    pub(super) async fn lock_rows(&mut self) -> Option<Box<dyn Writer>> {
        if !self.h.concurrent_writers() || self.rng.random_bool(0.75) {
            return None;
        }
        let count = [1, 3, 24][self.rng.random_range(0..3)];
        let rows = self.model.rows.iter();
        let waiting =
            rows.filter(|(_, entry)| entry.state == State::Pending && !entry.key.starts_with(UNIQUE_PREFIX));
        let rows = waiting.map(|(&seq, entry)| (seq, entry.key.clone())).sample(&mut self.rng, count);
        self.log_step(format!("a transaction locks {rows:?} for one claim"));
        let mut transaction = self.h.begin().await;
        for (seq, _) in &rows {
            transaction.lock_row(*seq).await;
        }
        self.locked_keys = rows.into_iter().map(|(_, key)| key).collect();
        Some(transaction)
    }

    pub(super) async fn unlock_rows(&mut self, transaction: Option<Box<dyn Writer>>) {
        if let Some(transaction) = transaction {
            transaction.rollback().await;
        }
        self.locked_keys.clear();
    }
}
