//! The token with which a worker proves that it holds a job's lease.

use std::fmt;
use std::str::FromStr;

use uuid::Uuid;
use uuid::fmt::Hyphenated;

/// Identifies one run of a job. Its text form is `<job id>.<claim token>`, which `outbox_ack` also parses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct JobToken {
    /// The id of the job's row.
    pub id: Uuid,
    /// The token of the job's row in `outbox_claims`.
    pub claim: i64,
}

impl JobToken {
    /// Combines a job's id with the token of its claim.
    #[must_use]
    pub fn new(id: Uuid, claim: i64) -> Self {
        Self { id, claim }
    }
}

impl fmt::Display for JobToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.id, self.claim)
    }
}

/// The error for text that is not a [`JobToken`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed job token; send the token exactly as you received it with the job")]
pub struct InvalidToken;

impl FromStr for JobToken {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let (id, claim) = text.split_once('.').ok_or(InvalidToken)?;
        let id: Hyphenated = id.parse().map_err(|_| InvalidToken)?;
        if !claim.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(InvalidToken);
        }
        Ok(Self { id: id.into_uuid(), claim: claim.parse().map_err(|_| InvalidToken)? })
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn tokens_round_trip_and_stray_characters_are_rejected() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..2000 {
            let token = JobToken::new(Uuid::from_u128(random.random()), random.random_range(0..=i64::MAX));
            let mut text = token.to_string();
            assert_eq!(text.parse(), Ok(token));
            let stray = ['.', '-', '+', ' ', '\n', '\0', 'x', 'é'].choose(&mut random).unwrap();
            text.insert(random.random_range(0..=text.len()), *stray);
            assert_eq!(text.parse::<JobToken>(), Err(InvalidToken), "{text:?}");
        }
        for claim in ["", "9223372036854775808"] {
            assert_eq!(format!("{}.{claim}", Uuid::max()).parse::<JobToken>(), Err(InvalidToken));
        }
    }
}
