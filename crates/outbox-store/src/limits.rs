//! The limits that all processes of a queue share. See "Limits" in `crates/outbox-store/PROTOCOL.md`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use time::OffsetDateTime;

use crate::duration;

/// The units of a rate limit, each with its length in seconds. The first name of a unit is the one that is printed.
const UNITS: [(&[&str], u32); 3] =
    [(&["s", "sec", "second"], 1), (&["m", "min", "minute"], 60), (&["h", "hour"], 3600)];

/// The largest `rate_burst`. At the lowest rate, the time to fill a bucket must still fit in a timestamp.
pub const MAX_RATE_BURST: u32 = 1_000_000;

/// A claim waits for this many seconds' worth of tokens, so that a high rate does not cause a stream of tiny claims.
const MIN_CLAIM_SECONDS: f64 = 0.05;

/// A claim can be this many seconds late before a small bucket overflows, which would lower the sustained rate.
const LATE_CLAIM_SECONDS: f64 = 0.05;

/// The maximum rate at which a queue's events or jobs are claimed, by all processes together.
///
/// The claims are spread evenly over the period. After an idle time, a burst of up to one second's worth can start at
/// once, unless the queue sets `rate_burst`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    count: u32,
    seconds: u32,
}

impl RateLimit {
    /// Allows `count` per second. `count` must be at least 1.
    #[must_use]
    pub const fn per_second(count: u32) -> Self {
        Self { count, seconds: 1 }
    }

    /// Allows `count` per minute. `count` must be at least 1.
    #[must_use]
    pub const fn per_minute(count: u32) -> Self {
        Self { count, seconds: 60 }
    }

    /// Allows `count` per hour. `count` must be at least 1.
    #[must_use]
    pub const fn per_hour(count: u32) -> Self {
        Self { count, seconds: 3600 }
    }
}

impl RateLimit {
    /// Returns the count, and the period in seconds.
    #[must_use]
    pub fn parts(self) -> (u32, u32) {
        (self.count, self.seconds)
    }

    /// Returns the number of tokens that the bucket gains per second.
    #[must_use]
    pub fn rate(self) -> f64 {
        f64::from(self.count) / f64::from(self.seconds)
    }
}

/// The dimensions of a queue's token bucket. `outbox_admit_v1` computes the same values on PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TokenBucket {
    /// The number of tokens that the bucket gains per second.
    pub rate: f64,
    /// The number of tokens in a full bucket.
    pub capacity: f64,
    /// The number of tokens that a claim waits for, unless it wants fewer.
    pub min_claim: f64,
}

impl TokenBucket {
    /// Returns the bucket for the settings `rate_limit` and `rate_burst`.
    #[must_use]
    pub fn new(limit: RateLimit, burst: Option<u32>) -> Self {
        let rate = limit.rate();
        let min_claim = (rate * MIN_CLAIM_SECONDS).ceil();
        let Some(burst) = burst.map(f64::from) else {
            return Self { rate, capacity: rate.max(1.0), min_claim };
        };
        let min_claim = min_claim.min((burst / 2.0).ceil());
        Self { rate, capacity: burst.max(min_claim + rate * LATE_CLAIM_SECONDS), min_claim }
    }

    /// Returns the number of tokens in the bucket when it needs `full_in` to fill up.
    #[must_use]
    pub fn tokens(self, full_in: Duration) -> f64 {
        self.capacity - self.rate * full_in.as_secs_f64()
    }
}

/// Formats the limit as in the configuration file, such as `100/s`.
impl fmt::Display for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match UNITS.iter().find(|(_, seconds)| *seconds == self.seconds) {
            Some((names, _)) => write!(f, "{}/{}", self.count, names[0]),
            None => write!(f, "{}/{}s", self.count, self.seconds),
        }
    }
}

impl Serialize for RateLimit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RateLimit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text)
            .ok_or_else(|| de::Error::invalid_value(de::Unexpected::Str(&text), &Self::EXPECTED))
    }
}

/// A limit that can be written as text in the configuration.
pub trait LimitSetting: Sized + Serialize {
    /// Describes the valid values.
    const EXPECTED: &str;
    /// The text that stands for `None`.
    const UNSET: &str = "off";

    /// Returns `None` if `text` is not a valid limit.
    fn parse(text: &str) -> Option<Self>;
}

impl LimitSetting for u32 {
    const EXPECTED: &str = r#"a whole number from 1 to 4294967295, or "off""#;

    fn parse(text: &str) -> Option<Self> {
        Self::from_str(text.trim()).ok().filter(|count| *count > 0)
    }
}

impl LimitSetting for RateLimit {
    const EXPECTED: &str = r#"a whole number of at least 1 per second, minute or hour, such as "100/s", "30/m" or "500/h", or "off""#;

    fn parse(text: &str) -> Option<Self> {
        let (count, unit) = text.split_once('/')?;
        let (_, seconds) = UNITS.iter().find(|(names, _)| names.contains(&unit.trim()))?;
        Some(Self { count: u32::parse(count)?, seconds: *seconds })
    }
}

/// The number in a `rate_burst` setting.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RateBurst(pub u32);

impl LimitSetting for RateBurst {
    const EXPECTED: &str = r#"a whole number from 1 to 1000000, or "auto""#;
    // "off" could be misread as a burst of 1.
    const UNSET: &str = "auto";

    fn parse(text: &str) -> Option<Self> {
        u32::parse(text).filter(|burst| *burst <= MAX_RATE_BURST).map(Self)
    }
}

/// The time in an `alert_after_waiting` or `alert_after_running` setting.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(transparent)]
pub struct AlertTime(#[serde(with = "duration::or_forever")] pub Duration);

impl LimitSetting for AlertTime {
    const EXPECTED: &str = r#"a duration, such as "15m", or "forever" or "auto""#;
    const UNSET: &str = "auto";

    fn parse(text: &str) -> Option<Self> {
        let time =
            duration::or_forever::deserialize(de::value::StrDeserializer::<de::value::Error>::new(text));
        time.ok().map(Self)
    }
}

/// Serde support for a setting that is either a limit or [`LimitSetting::UNSET`].
pub mod or_off {
    use std::fmt;
    use std::marker::PhantomData;

    use serde::de::{Error, Unexpected, Visitor};
    use serde::{Deserializer, Serializer};

    use super::LimitSetting;

    struct OrOff<T>(PhantomData<T>);

    impl<T: LimitSetting> Visitor<'_> for OrOff<T> {
        type Value = Option<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(T::EXPECTED)
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
            if text.trim().eq_ignore_ascii_case(T::UNSET) {
                return Ok(None);
            }
            T::parse(text).map(Some).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
        }

        fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
            self.visit_str(&number.to_string())
        }

        fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
            self.visit_str(&number.to_string())
        }
    }

    /// Deserializes [`LimitSetting::UNSET`] as `None`.
    pub fn deserialize<'de, T: LimitSetting, D: Deserializer<'de>>(from: D) -> Result<Option<T>, D::Error> {
        from.deserialize_any(OrOff(PhantomData))
    }

    /// Serializes `None` as [`LimitSetting::UNSET`].
    pub fn serialize<T: LimitSetting, S: Serializer>(limit: &Option<T>, to: S) -> Result<S::Ok, S::Error> {
        match limit {
            Some(limit) => limit.serialize(to),
            None => to.serialize_str(T::UNSET),
        }
    }
}

/// The limits of one queue. The default is no limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueLimits {
    /// The maximum number of claimed events or running jobs.
    pub max_in_flight: Option<u32>,
    /// The maximum rate of claimed events or jobs, including retries.
    pub rate_limit: Option<RateLimit>,
    /// The size of the rate limit's token bucket. The default is one second's worth of tokens.
    pub rate_burst: Option<u32>,
}

impl QueueLimits {
    /// Combines the two limits, with the default burst.
    #[must_use]
    pub fn new(max_in_flight: Option<u32>, rate_limit: Option<RateLimit>) -> Self {
        Self { max_in_flight, rate_limit, rate_burst: None }
    }

    /// Sets the burst if there is a rate limit.
    #[must_use]
    pub fn with_burst(self, rate_burst: Option<u32>) -> Self {
        Self { rate_burst: self.rate_limit.and(rate_burst), ..self }
    }

    /// Returns the rate limit if the tenants of a queue with endpoints can share it. Setting a burst aside would take the
    /// slots of `max_in_flight`, or the tokens of a small bucket, away from requests.
    #[must_use]
    pub fn shared_rate(self) -> Option<RateLimit> {
        self.rate_limit.filter(|limit| {
            self.max_in_flight.is_none()
                && self.rate_burst.is_none_or(|burst| f64::from(burst) >= limit.rate())
        })
    }

    /// Returns a warning for a queue with endpoints if its tenants cannot take turns under these limits.
    #[must_use]
    pub fn fairness_warning(self) -> Option<&'static str> {
        (self != Self::default() && self.shared_rate().is_none()).then_some(
            "with these limits, one customer's burst delays all others; use only rate_limit and the sink's concurrency instead",
        )
    }

    /// Reads the columns `max_in_flight`, `rate_count`, `rate_seconds` and `rate_burst` of `outbox_limits`.
    #[must_use]
    pub fn from_row(columns: [Option<i64>; 4]) -> Self {
        let [max_in_flight, count, seconds, burst] =
            columns.map(|column| column.map(|number| u32::try_from(number).unwrap_or(u32::MAX)));
        Self::new(max_in_flight, count.zip(seconds).map(|(count, seconds)| RateLimit { count, seconds }))
            .with_burst(burst)
    }

    /// Returns the columns that [`Self::from_row`] reads.
    #[must_use]
    pub fn to_row(self) -> [Option<i64>; 4] {
        let (count, seconds) = self.rate_limit.map(RateLimit::parts).unzip();
        [self.max_in_flight, count, seconds, self.rate_burst].map(|column| column.map(i64::from))
    }
}

/// Lists the limits as in the configuration file.
impl fmt::Display for QueueLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.max_in_flight, self.rate_limit) {
            (Some(max), Some(rate)) => write!(f, "max_in_flight = {max} and rate_limit = \"{rate}\""),
            (Some(max), None) => write!(f, "max_in_flight = {max}"),
            (None, Some(rate)) => write!(f, "rate_limit = \"{rate}\""),
            (None, None) => f.write_str("no limits"),
        }?;
        self.rate_burst.map_or(Ok(()), |burst| write!(f, " with rate_burst = {burst}"))
    }
}

/// Limits that an operator has set in place of the configured ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitOverride {
    /// The limits that the operator has set. The configured ones apply where it has none.
    pub limits: QueueLimits,
    /// The limits of the latest configuration.
    pub configured: QueueLimits,
    /// The operator who last changed the override.
    pub who: String,
    /// The time of that change.
    pub at: OffsetDateTime,
}

/// A request to replace a queue's override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitChange {
    /// The queue's name.
    pub queue: String,
    /// The limits to override. Any other limit keeps its override. Without any limit, the override is removed.
    pub limits: QueueLimits,
    /// The limits in force and the configured limits that `filter` describes.
    pub expected: [QueueLimits; 2],
    /// See [`Action::who`](crate::Action::who).
    pub who: String,
    /// See [`Action::what`](crate::Action::what).
    pub what: String,
    /// See [`Action::filter`](crate::Action::filter).
    pub filter: String,
}

/// A queue's stored limits and the state of its token bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitedQueue {
    /// The queue's name.
    pub queue: String,
    /// The limits that claims obey.
    pub limits: QueueLimits,
    /// The time until the token bucket is full again, by the database clock.
    pub bucket_full_in: Duration,
    /// The override that `limits` includes, if there is one.
    pub overridden: Option<LimitOverride>,
}

impl LimitedQueue {
    /// Returns the limits that would be in force without an override.
    #[must_use]
    pub fn configured(&self) -> QueueLimits {
        self.overridden.as_ref().map_or(self.limits, |overridden| overridden.configured)
    }

    /// Returns whether the token bucket is nearly empty. Under load, it refills a little between two claims.
    #[must_use]
    pub fn is_out_of_tokens(&self) -> bool {
        self.limits.rate_limit.is_some_and(|limit| {
            let bucket = TokenBucket::new(limit, self.limits.rate_burst);
            bucket.tokens(self.bucket_full_in) < (bucket.rate.min(bucket.capacity) / 2.0).max(1.0)
        })
    }

    /// Wraps a row of `outbox_limits`. A bucket that is already full has a negative `full_in_seconds`.
    #[must_use]
    pub fn new(queue: String, limits: QueueLimits, full_in_seconds: f64) -> Self {
        Self {
            queue,
            limits,
            bucket_full_in: Duration::try_from_secs_f64(full_in_seconds).unwrap_or_default(),
            overridden: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn rate_limits_are_parsed() {
        assert_eq!(RateLimit::parse("100/s"), Some(RateLimit::per_second(100)));
        assert_eq!(RateLimit::parse(" 30 / min "), Some(RateLimit::per_minute(30)));
        assert_eq!(RateLimit::parse("1/hour"), Some(RateLimit::per_hour(1)));
        for text in ["", "100", "0/s", "-1/s", "0.5/s", "1/ms", "1/d", "1/10s", "/s", "1/s/s", "4294967296/s"]
        {
            assert_eq!(RateLimit::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn any_accepted_text_survives_printing_and_storing() {
        let pieces = ["0", "1", "99999", "/", "/s", "/m", "in", "/h", " ", "-", "+", ".", "é"];
        let (mut rng, mut accepted) = (StdRng::seed_from_u64(1), 0);
        for _ in 0..20_000 {
            let text: String =
                (0..rng.random_range(0..5)).map(|_| *pieces.choose(&mut rng).unwrap()).collect();
            let Some(limit) = RateLimit::parse(&text) else { continue };
            accepted += 1;
            assert!(limit.rate() > 0.0, "{text:?}");
            assert_eq!(RateLimit::parse(&limit.to_string()), Some(limit), "{text:?}");
            let burst = rng.random_bool(0.5).then(|| rng.random_range(1..=MAX_RATE_BURST));
            let limits = QueueLimits::new(None, Some(limit)).with_burst(burst);
            assert_eq!(QueueLimits::from_row(limits.to_row()), limits, "{text:?}");
        }
        assert!(accepted > 100);
    }
}
