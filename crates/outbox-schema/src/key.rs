//! Derives the id of an idempotency key, which is a hash with the database's offset added to its last 48 bits.

use sha2::{Digest, Sha256};
use uuid::Uuid;

const OFFSET_MASK: u128 = (1 << 48) - 1;

/// Returns a UUIDv8 with the first 16 bytes of the SHA-256 hash of `scope`, a NUL byte and `name`.
///
/// This is for the other outbox crates, which store its values. It is not the id of an event.
#[doc(hidden)]
#[must_use]
pub fn stable_hash(scope: &str, name: &str) -> Uuid {
    let mut hash = Sha256::new();
    hash.update(scope);
    hash.update([0]);
    hash.update(name);
    let digest = hash.finalize();
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&digest[..16]);
    Uuid::new_v8(bytes)
}

/// Returns the id of a key in a database with this offset. The relay uses it for the rows of a source.
#[doc(hidden)]
#[must_use]
pub fn id_with_offset(queue: &str, key: &str, offset: i64) -> Uuid {
    let hash = stable_hash(queue, key);
    let sum = last_bits(hash).wrapping_add(offset) as u128;
    Uuid::from_u128(hash.as_u128() & !OFFSET_MASK | sum & OFFSET_MASK)
}

/// Returns the part of an id to which the offset is added.
pub(crate) fn last_bits(id: Uuid) -> i64 {
    (id.as_u128() & OFFSET_MASK) as i64
}
