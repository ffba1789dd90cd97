//! Validates arguments and prepares batches of ids before any SQL is sent.

use std::collections::HashSet;
use std::time::Duration;

use crate::{
    EventId, MAX_EVENT_ID_BYTES, MAX_HORIZON, MAX_KEY_BYTES, MAX_PURGE_BATCH, Outcome, ProcessedError,
};

/// Maximum number of ids per statement.
const MAX_CHUNK_IDS: usize = 1000;

const MAX_CONSUMER_BYTES: usize = 63;

/// The name cannot contain a slash, so the first slash of a stored id always ends it.
pub(crate) fn validate_consumer(consumer: &str) -> Result<(), ProcessedError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    if (1..=MAX_CONSUMER_BYTES).contains(&consumer.len()) && consumer.bytes().all(is_allowed) {
        return Ok(());
    }
    let reason =
        format!("must have 1 to {MAX_CONSUMER_BYTES} of the characters A-Za-z0-9_.-, such as \"billing\"");
    Err(ProcessedError::Invalid { field: "consumer", reason })
}

/// Validates a consumer's name and an event's id, and returns the id to store: `NAME/ID`.
pub(crate) fn stored_id(consumer: &str, id: &(impl EventId + ?Sized)) -> Result<String, ProcessedError> {
    validate_consumer(consumer)?;
    let id = id.as_text();
    if id.is_empty() || id.contains('\0') {
        let reason =
            "must not be empty or contain NUL; pass the id that was delivered with the event".to_owned();
        return Err(ProcessedError::Invalid { field: "event id", reason });
    }
    let id = format!("{consumer}/{id}");
    if id.len() > MAX_EVENT_ID_BYTES {
        let (actual, limit) = (id.len() as u64, MAX_EVENT_ID_BYTES as u64);
        return Err(ProcessedError::TooLarge {
            field: "consumer with event id",
            actual,
            limit,
            unit: "bytes",
        });
    }
    Ok(id)
}

/// A batch of ids to store.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The ids in input order, which is the order of the outcomes.
    ids: Vec<String>,
    /// The ids to insert, sorted and deduplicated.
    sorted: Vec<String>,
}

impl Batch {
    pub(crate) fn new<I: EventId>(
        consumer: &str,
        ids: impl IntoIterator<Item = I>,
    ) -> Result<Self, ProcessedError> {
        validate_consumer(consumer)?;
        let ids: Vec<String> =
            ids.into_iter().map(|id| stored_id(consumer, &id)).collect::<Result<_, _>>()?;
        let mut sorted = ids.clone();
        // Sorting prevents deadlocks between transactions that receive the same ids in different orders.
        sorted.sort_unstable();
        sorted.dedup();
        Ok(Self { ids, sorted })
    }

    /// Splits the sorted ids into chunks, one per statement.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = &[String]> {
        self.sorted.chunks(MAX_CHUNK_IDS)
    }

    /// Returns the outcomes in input order. If a new id occurs several times, its later occurrences are
    /// duplicates.
    pub(crate) fn outcomes(self, mut inserted: HashSet<String>) -> Vec<Outcome> {
        let outcome = |id: &String| if inserted.remove(id) { Outcome::First } else { Outcome::Duplicate };
        self.ids.iter().map(outcome).collect()
    }
}

/// Checks that the retention period and batch size are within their limits.
pub(crate) fn validate_purge(older_than: Duration, batch: u32) -> Result<(), ProcessedError> {
    if older_than > MAX_HORIZON {
        let (actual, limit) = (older_than.as_secs(), MAX_HORIZON.as_secs());
        return Err(ProcessedError::TooLarge { field: "older_than", actual, limit, unit: "seconds" });
    }
    if batch == 0 {
        let reason = format!("must be 1 to {MAX_PURGE_BATCH} rows");
        return Err(ProcessedError::Invalid { field: "batch", reason });
    }
    if batch > MAX_PURGE_BATCH {
        let (actual, limit) = (batch.into(), MAX_PURGE_BATCH.into());
        return Err(ProcessedError::TooLarge { field: "batch", actual, limit, unit: "rows" });
    }
    Ok(())
}

/// Validates an ordering key and returns it as a pair.
pub(crate) fn validate_key<'a>(
    aggregate_type: &'a str,
    aggregate_id: &'a str,
) -> Result<(&'a str, &'a str), ProcessedError> {
    let bytes = aggregate_type.len() + aggregate_id.len();
    if bytes > MAX_KEY_BYTES {
        let (actual, limit) = (bytes as u64, MAX_KEY_BYTES as u64);
        let field = "aggregate_type with aggregate_id";
        return Err(ProcessedError::TooLarge { field, actual, limit, unit: "bytes" });
    }
    for (field, value) in [("aggregate_type", aggregate_type), ("aggregate_id", aggregate_id)] {
        if value.contains('\0') {
            return Err(ProcessedError::Invalid { field, reason: "must not contain NUL".to_owned() });
        }
    }
    Ok((aggregate_type, aggregate_id))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn text_ids_are_unchanged_and_uuids_are_lowercase() {
        let id = Uuid::from_u128(0x0198_ABCD_0000_7000_8000_0000_0000_0001);
        let text = "0198abcd-0000-7000-8000-000000000001";
        let stored = |id: &str| stored_id("c", id).map_err(|error| error.to_string());
        assert_eq!(stored_id("c", &id).unwrap(), format!("c/{text}"));
        assert_eq!(stored(&text.to_uppercase()).unwrap(), format!("c/{}", text.to_uppercase()));
        assert!(stored("").unwrap_err().starts_with("event id: must not be empty"));
        assert!(stored("a\0").unwrap_err().contains("NUL"));
        assert!(stored(&"x".repeat(1022)).is_ok());
        let long = stored(&"x".repeat(1023)).unwrap_err();
        assert_eq!(long, "consumer with event id: 1025 bytes, at most 1024 are allowed");
    }

    #[test]
    fn invalid_consumer_names_are_rejected() {
        for name in ["a", "Billing_v1.eu-2", &"x".repeat(63)] {
            assert!(validate_consumer(name).is_ok(), "{name}");
        }
        for name in ["", "a/b", "a:b", "a b", "é", &"x".repeat(64)] {
            assert!(stored_id(name, "1").unwrap_err().to_string().starts_with("consumer: "), "{name}");
            assert!(crate::SeqGuard::for_consumer(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_batch_is_inserted_sorted_and_reported_in_input_order() {
        let batch = Batch::new("n", ["c", "a", "c", "b", "a"]).unwrap();
        assert_eq!(batch.chunks().collect::<Vec<_>>(), [["n/a", "n/b", "n/c"]]);
        let inserted = ["n/a", "n/c"].map(str::to_owned).into();
        use Outcome::{Duplicate, First};
        assert_eq!(batch.outcomes(inserted), [First, First, Duplicate, Duplicate, Duplicate]);
        let many = Batch::new("n", (0..2500).rev().map(|n| format!("{n:04}"))).unwrap();
        assert_eq!(many.chunks().map(<[_]>::len).collect::<Vec<_>>(), [1000, 1000, 500]);
        assert!(many.chunks().flatten().is_sorted());
        assert!(Batch::new("n", ["a", ""]).is_err());
    }

    #[test]
    fn out_of_range_purge_arguments_are_rejected() {
        assert!(validate_purge(Duration::from_secs(1), 1).is_ok());
        for (older_than, batch, expected) in [
            (Duration::ZERO, 0, "batch: must be 1 to 100000 rows"),
            (Duration::ZERO, 100_001, "batch: 100001 rows, at most 100000 are allowed"),
            (Duration::MAX, 1, "older_than: 18446744073709551615 seconds, at most 315360000 are allowed"),
        ] {
            assert_eq!(validate_purge(older_than, batch).unwrap_err().to_string(), expected);
        }
    }
}
