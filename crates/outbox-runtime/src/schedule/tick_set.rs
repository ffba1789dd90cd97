//! A compact set of ticks.

use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

/// A set of whole seconds. Evenly spaced ticks take constant space.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct TickSet(Vec<Series>);

/// The Unix times from `first` to `last`, `step` seconds apart.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Series {
    first: i64,
    last: i64,
    step: i64,
}

impl TickSet {
    /// Returns whether the set contains `tick`.
    #[must_use]
    pub fn contains(&self, tick: OffsetDateTime) -> bool {
        let tick = tick.unix_timestamp();
        self.0.iter().any(|&Series { first, last, step }| {
            (first..=last).contains(&tick) && (tick - first).checked_rem(step).unwrap_or(0) == 0
        })
    }

    /// Drops the series that end by `time`.
    pub(super) fn forget_until(&mut self, time: OffsetDateTime) {
        self.0.retain(|series| series.last > time.unix_timestamp());
    }
}

/// The ticks must be in ascending order.
impl FromIterator<OffsetDateTime> for TickSet {
    fn from_iter<I: IntoIterator<Item = OffsetDateTime>>(ticks: I) -> Self {
        let mut all: Vec<Series> = Vec::new();
        for tick in ticks.into_iter().map(OffsetDateTime::unix_timestamp) {
            match all.last_mut() {
                Some(series) if series.step == 0 || series.step == tick - series.last => {
                    (series.step, series.last) = (tick - series.last, tick);
                }
                _ => all.push(Series { first: tick, last: tick, step: 0 }),
            }
        }
        Self(all)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn at(second: i64) -> OffsetDateTime {
        OffsetDateTime::from_unix_timestamp(second).unwrap()
    }

    #[test]
    fn a_set_contains_exactly_its_ticks() {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..200 {
            let density = rng.random();
            let ticks: Vec<_> = (0..50).filter(|_| rng.random_bool(density)).map(at).collect();
            let set: TickSet = ticks.iter().copied().collect();
            assert_eq!((-1..51).map(at).filter(|tick| set.contains(*tick)).collect::<Vec<_>>(), ticks);
        }
    }

    #[test]
    fn evenly_spaced_ticks_are_one_series() {
        assert_eq!((0..1000).map(|n| at(n * 10)).collect::<TickSet>().0.len(), 1);
    }
}
