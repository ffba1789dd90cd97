//! Computes the ticks of a cron expression in a time zone.

use std::collections::VecDeque;
use std::iter::successors;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use time::{Duration, OffsetDateTime};

use super::expression::Expression;

/// The times at which a schedule fires. They are whole seconds.
#[derive(Clone, Debug)]
pub struct Calendar {
    expression: Expression,
    zone: TimeZone,
}

impl Calendar {
    /// Parses a cron expression and the name of a time zone.
    ///
    /// # Errors
    ///
    /// Describes each invalid argument. The descriptions start with `cron` or `timezone`.
    pub fn new(cron: &str, timezone: &str) -> Result<Self, Vec<String>> {
        let zone = TimeZone::get(timezone).ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
            format!(
                "timezone = {timezone:?} is unknown: use an IANA name such as \"Europe/Berlin\", or \"UTC\""
            )
        });
        let calendar = match (Expression::parse(cron), zone) {
            (Ok(expression), Ok(zone)) => Self { expression, zone },
            (expression, zone) => return Err(expression.err().into_iter().chain(zone.err()).collect()),
        };
        match calendar.next_after(OffsetDateTime::UNIX_EPOCH) {
            Some(_) => Ok(calendar),
            None => Err(vec![Expression::never_fires(cron)]),
        }
    }

    /// Describes each way in which the expression is easy to misread. The descriptions start with `cron`.
    pub(super) fn ambiguities(&self) -> &[String] {
        &self.expression.ambiguities
    }

    /// Returns the first tick after `time`, in UTC.
    #[must_use]
    pub fn next_after(&self, time: OffsetDateTime) -> Option<OffsetDateTime> {
        let start = Timestamp::from_second(time.unix_timestamp()).ok()?.to_zoned_datetime(self.zone.clone());
        let next = self.expression.cron.find_next_occurrence(&start, false).ok()?;
        OffsetDateTime::from_unix_timestamp(next.timestamp().as_second()).ok()
    }

    /// Returns all ticks after `time`, in order.
    pub fn ticks_after(&self, time: OffsetDateTime) -> impl Iterator<Item = OffsetDateTime> {
        successors(self.next_after(time), |tick| self.next_after(*tick))
    }

    /// Returns the last `count` ticks after `cursor` and up to `now`, in order.
    ///
    /// The search widens backwards from `now`, because the cursor may be millions of ticks behind.
    pub(super) fn last_ticks(
        &self,
        cursor: OffsetDateTime,
        now: OffsetDateTime,
        count: usize,
    ) -> VecDeque<OffsetDateTime> {
        let mut window = Duration::MINUTE;
        loop {
            let start = now.saturating_sub(window).max(cursor);
            let mut ticks: VecDeque<_> = self.ticks_after(start).take_while(|tick| *tick <= now).collect();
            if ticks.len() >= count || start == cursor {
                return ticks.split_off(ticks.len().saturating_sub(count));
            }
            window *= 2;
        }
    }

    /// Returns how long ago the first tick after `cursor` was due, or zero if it is not due yet.
    #[must_use]
    pub fn lateness(&self, cursor: OffsetDateTime, now: OffsetDateTime) -> std::time::Duration {
        self.next_after(cursor).and_then(|tick| (now - tick).try_into().ok()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};
    use time::macros::datetime;

    use super::*;

    fn ticks(cron: &str, zone: &str, after: OffsetDateTime) -> Vec<String> {
        let format = |at: OffsetDateTime| format!("{} {:02}:{:02}", at.day(), at.hour(), at.minute());
        Calendar::new(cron, zone).unwrap().ticks_after(after).take(3).map(format).collect()
    }

    #[test]
    fn a_fixed_time_in_a_gap_fires_at_the_end_of_the_gap() {
        // Berlin skips from 02:00 to 03:00 on 28 March, at 01:00 UTC.
        let before = datetime!(2027-03-27 00:00 UTC);
        assert_eq!(ticks("30 2 * * *", "Europe/Berlin", before), ["27 01:30", "28 01:00", "29 00:30"]);
        let night = datetime!(2027-03-28 00:00 UTC);
        assert_eq!(ticks("30 * * * *", "Europe/Berlin", night), ["28 00:30", "28 01:30", "28 02:30"]);
    }

    #[test]
    fn only_wildcards_fire_twice_in_a_repeated_hour() {
        // Berlin repeats 02:00 to 03:00 on 31 October, from 00:00 and from 01:00 UTC.
        let night = datetime!(2027-10-31 00:00 UTC);
        assert_eq!(ticks("30 2 * * *", "Europe/Berlin", night), ["31 00:30", "1 01:30", "2 01:30"]);
        assert_eq!(ticks("30 2,14 * * *", "Europe/Berlin", night), ["31 00:30", "31 13:30", "1 01:30"]);
        assert_eq!(ticks("30 * * * *", "Europe/Berlin", night), ["31 00:30", "31 01:30", "31 02:30"]);
        assert_eq!(ticks("30 0/1 * * *", "Europe/Berlin", night), ["31 00:30", "31 01:30", "31 02:30"]);
    }

    #[test]
    fn each_invalid_setting_is_named() {
        for cron in ["", "61 * * * *", "0 0 30 2 *"] {
            let problems = Calendar::new(cron, "UTC").unwrap_err();
            assert!(matches!(&problems[..], [one] if one.starts_with("cron = ")), "{problems:?}");
        }
        for zone in ["", "Europe/Berlim", "+01:00", "Etc/Unknown", "local"] {
            let problems = Calendar::new("@daily", zone).unwrap_err();
            assert!(matches!(&problems[..], [one] if one.starts_with("timezone = ")), "{problems:?}");
        }
    }

    #[test]
    fn a_cursor_that_is_years_behind_needs_no_full_scan() {
        let (calendar, now) = (Calendar::new("* * * * * *", "UTC").unwrap(), datetime!(2027-01-01 00:00 UTC));
        let ticks = calendar.last_ticks(OffsetDateTime::UNIX_EPOCH, now, 1000);
        assert_eq!((ticks.len(), ticks[0], ticks[999]), (1000, now - Duration::seconds(999), now));
    }

    /// Processes start their searches at different times, and must still agree on the ticks.
    #[test]
    fn the_ticks_do_not_depend_on_where_the_search_starts() {
        let changes = [
            ("Europe/Berlin", datetime!(2027-03-28 01:00 UTC)),
            ("Europe/Berlin", datetime!(2027-10-31 01:00 UTC)),
            ("Australia/Lord_Howe", datetime!(2027-04-03 15:00 UTC)),
            ("Australia/Lord_Howe", datetime!(2027-10-02 15:30 UTC)),
            ("America/Havana", datetime!(2027-03-14 05:00 UTC)),
        ];
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..300 {
            let (zone, change) = *changes.choose(&mut rng).unwrap();
            let minute = ["0", "30", "15,45", "*/20", "59"].choose(&mut rng).unwrap();
            let hour = ["*", "0", "1", "2", "3", "2,14", "1-3", "*/2"].choose(&mut rng).unwrap();
            let cron = format!("{minute} {hour} * * *");
            let calendar = Calendar::new(&cron, zone).unwrap();
            let all: Vec<_> = calendar.ticks_after(change - Duration::DAY).take(100).collect();
            assert!(all.is_sorted_by(|a, b| a < b), "{cron} in {zone}");
            for _ in 0..10 {
                let offset = Duration::minutes(rng.random_range(-4..=4) * 30);
                let at = change + offset + Duration::milliseconds(rng.random_range(-2..=2) * 500);
                let (past, future) = all.split_at(all.partition_point(|tick| *tick <= at));
                assert_eq!(calendar.next_after(at), Some(future[0]), "{cron} in {zone} after {at}");
                let last = &past[past.len().saturating_sub(3)..];
                assert_eq!(
                    calendar.last_ticks(change - Duration::DAY, at, 3),
                    last,
                    "{cron} in {zone} at {at}"
                );
            }
        }
    }
}
