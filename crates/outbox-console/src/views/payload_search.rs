//! Searches payloads for a text. No index covers them, so one request reads only a limited number.
//!
//! The console compares the bytes itself. No character therefore has a special meaning, and the result is the same on
//! every database, whatever its encoding.

use outbox_store::{AdminStore, FoundEvents, StoreError, StoredEvent, StoredPayload};
use time::OffsetDateTime;
use uuid::Uuid;

/// One request searches at most this many events, and stops once it has read this many bytes.
pub(crate) const MAX_SEARCHED_EVENTS: u32 = 10_000;
const MAX_SEARCHED_BYTES: usize = 32 << 20;

/// Larger payloads are skipped.
pub(crate) const MAX_PAYLOAD_MIB: u32 = 4;

/// Payloads up to this size are read in batches, and larger ones singly, which bounds the memory in use.
const MAX_BATCHED_BYTES: u32 = 16 * 1024;
const BATCH_SIZE: usize = 500;

/// How far a search got.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The number of events that were examined, including the skipped ones.
    pub(crate) searched: u64,
    /// The number of payloads that were too large to search.
    pub(crate) skipped: u64,
    /// The time and `seq` of the last examined event, if older events remain.
    pub(crate) resume_at: Option<(OffsetDateTime, i64)>,
}

/// Returns up to `limit` of the `candidates` whose payload contains `text`, ignoring case.
pub(crate) async fn search(
    admin: &dyn AdminStore,
    candidates: FoundEvents,
    text: &str,
    limit: u32,
) -> Result<(FoundEvents, Progress), StoreError> {
    let (text, mut progress) = (lower_case(text), Progress::default());
    let (mut matches, mut bytes_read) = (Vec::<StoredEvent>::new(), 0);
    let mut examined = 0;
    'search: for batch in candidates.events.chunks(BATCH_SIZE) {
        let ids: Vec<Uuid> = batch.iter().map(|event| event.id).collect();
        let mut payloads = admin.payloads(&ids, MAX_BATCHED_BYTES).await?;
        for event in batch {
            if matches.len() == limit as usize || bytes_read >= MAX_SEARCHED_BYTES {
                break 'search;
            }
            let mut payload = payloads.remove(&event.id);
            if matches!(payload, Some(StoredPayload::TooLarge(size)) if size <= u64::from(MAX_PAYLOAD_MIB << 20))
            {
                payload = admin.payloads(&[event.id], MAX_PAYLOAD_MIB << 20).await?.remove(&event.id);
            }
            match payload {
                Some(StoredPayload::Bytes(bytes)) => {
                    bytes_read += bytes.len();
                    matches.extend(contains(&bytes, &text).then(|| event.clone()));
                }
                Some(StoredPayload::TooLarge(_)) => progress.skipped += 1,
                None => {}
            }
            examined += 1;
        }
    }
    let is_stopped = examined < candidates.events.len();
    let has_more = is_stopped || !candidates.is_complete && examined == MAX_SEARCHED_EVENTS as usize;
    progress.searched = examined as u64;
    progress.resume_at =
        candidates.events[..examined].last().filter(|_| has_more).map(|last| (last.at(), last.seq));
    Ok((FoundEvents::of(matches, limit, candidates.is_complete && !is_stopped), progress))
}

/// Returns whether the payload contains `text`, which must be in lower case.
fn contains(payload: &[u8], text: &str) -> bool {
    payload.utf8_chunks().map(|chunk| chunk.valid()).any(|chunk| {
        lower_case(chunk).contains(text)
            || chunk.contains('\\') && lower_case(&unescaped(chunk)).contains(text)
    })
}

/// Replaces the escapes in JSON strings with their characters. Encoders differ in what they escape: Go writes `&` as `\u0026`.
fn unescaped(mut json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    while let Some(start) = json.find('"') {
        let mut strings = serde_json::Deserializer::from_str(&json[start..]).into_iter::<String>();
        let Some(Ok(string)) = strings.next() else { break };
        text.extend([&json[..=start], &string, "\""]);
        json = &json[start + strings.byte_offset()..];
    }
    text + json
}

/// Converts to lower case. A Greek sigma has two lower-case forms, which depend on the text around it.
fn lower_case(text: &str) -> String {
    let lower = text.to_lowercase();
    if lower.is_ascii() { lower } else { lower.replace('ς', "σ") }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn any_part_of_a_text_is_found_in_its_raw_json_and_binary_forms() {
        let alphabet = ['"', '\\', '%', '_', '\0', '\n', '/', 'É', 'Σ', '🦀', 'a', 'Z', ' '];
        let mut random = StdRng::seed_from_u64(48);
        for _ in 0..2000 {
            let [before, part, after] = [0, 1, 0].map(|min| {
                let length = random.random_range(min..5);
                (0..length).map(|_| alphabet[random.random_range(0..alphabet.len())]).collect::<String>()
            });
            let text = format!("{before}{part}{after}");
            let json = serde_json::json!({ "x": text }).to_string();
            let binary = [b"\xff\xc3", text.as_bytes(), b"\xfe"].concat();
            let escaped: String = text.encode_utf16().map(|unit| format!("\\u{unit:04X}")).collect();
            let escaped = format!(r#"{{"x": "{escaped}"}}"#);
            for payload in [text.as_bytes(), json.as_bytes(), escaped.as_bytes(), &binary] {
                assert!(contains(payload, &lower_case(&part)), "{part:?} in {payload:?}");
                assert!(!contains(payload, &lower_case(&format!("{part}q"))), "{part:?} in {payload:?}");
            }
        }
    }
}
