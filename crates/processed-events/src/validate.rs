//! Validates arguments and prepares batches of ids before any SQL is sent.

use std::borrow::Cow;
use std::collections::HashSet;
use std::time::Duration;

use crate::{
    EventId, MAX_EVENT_ID_BYTES, MAX_HORIZON, MAX_KEY_BYTES, MAX_PURGE_BATCH, Outcome, ProcessedError,
};

/// Maximum number of ids per statement.
const MAX_CHUNK_IDS: usize = 1000;

/// Validates an event id and returns it as text.
pub(crate) fn validate_id(id: &(impl EventId + ?Sized)) -> Result<Cow<'_, str>, ProcessedError> {
    let id = id.as_text();
    if id.is_empty() || id.contains('\0') {
        let reason =
            "must not be empty or contain NUL; pass the id that was delivered with the event".to_owned();
        return Err(ProcessedError::Invalid { field: "event id", reason });
    }
    if id.len() > MAX_EVENT_ID_BYTES {
        let (actual, limit) = (id.len() as u64, MAX_EVENT_ID_BYTES as u64);
        return Err(ProcessedError::TooLarge { field: "event id", actual, limit, unit: "bytes" });
    }
    Ok(id)
}

/// A batch of validated event ids.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The ids in input order, which is the order of the outcomes.
    ids: Vec<String>,
    /// The ids to insert, sorted and deduplicated.
    sorted: Vec<String>,
}

impl Batch {
    pub(crate) fn new<I: EventId>(ids: impl IntoIterator<Item = I>) -> Result<Self, ProcessedError> {
        let ids: Vec<String> =
            ids.into_iter().map(|id| validate_id(&id).map(Cow::into_owned)).collect::<Result<_, _>>()?;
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
        assert_eq!(validate_id(&id).unwrap(), text);
        assert_eq!(validate_id(text).unwrap(), text);
        assert_eq!(validate_id(&text.to_uppercase()).unwrap(), text.to_uppercase());
        assert!(validate_id("").unwrap_err().to_string().starts_with("event id: must not be empty"));
        assert!(validate_id("a\0").unwrap_err().to_string().contains("NUL"));
        assert!(validate_id(&"x".repeat(1024)).is_ok());
        let long = validate_id(&"x".repeat(1025)).unwrap_err().to_string();
        assert_eq!(long, "event id: 1025 bytes, at most 1024 are allowed");
    }

    #[test]
    fn a_batch_is_inserted_sorted_and_reported_in_input_order() {
        let batch = Batch::new(["c", "a", "c", "b", "a"]).unwrap();
        assert_eq!(batch.chunks().collect::<Vec<_>>(), [["a", "b", "c"]]);
        let inserted = ["a", "c"].map(str::to_owned).into();
        use Outcome::{Duplicate, First};
        assert_eq!(batch.outcomes(inserted), [First, First, Duplicate, Duplicate, Duplicate]);
        let many = Batch::new((0..2500).rev().map(|n| format!("{n:04}"))).unwrap();
        assert_eq!(many.chunks().map(<[_]>::len).collect::<Vec<_>>(), [1000, 1000, 500]);
        assert!(many.chunks().flatten().is_sorted());
        assert!(Batch::new(["a", ""]).is_err());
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
