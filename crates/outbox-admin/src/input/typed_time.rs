//! Parses the times that operators type or paste, for the command line and the web console.

use outbox_store::duration::{self, InvalidDuration};
use time::format_description::well_known::{Rfc2822, Rfc3339};
use time::{Date, Month, OffsetDateTime, Time, UtcOffset};

use crate::format::timestamp;

const EXPECTED: &str = "expected a time such as \"2026-12-24 14:00\", 14:00+01:00 or yesterday, or an age such as \
    2h. Write dates as YYYY-MM-DD, and time zones as UTC (the default) or an offset";

/// A time, with the text that it was parsed from.
#[derive(Clone, Debug)]
pub struct TypedTime {
    pub at: OffsetDateTime,
    pub text: String,
    /// Whether the text is a date or a time of day without a time zone.
    assumes_utc: bool,
    /// Whether the text is a time of day that has not occurred yet today.
    assumes_yesterday: bool,
}

impl TypedTime {
    /// Parses a timestamp, a date, a time of day, a Unix time or an age.
    ///
    /// A time without a zone is UTC. A time of day without a date means its most recent occurrence.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::parse_at(text, OffsetDateTime::now_utc())
    }

    fn parse_at(typed: &str, now: OffsetDateTime) -> Result<Self, String> {
        let text = typed.trim().trim_matches(['"', '\'']).trim();
        let lower = text.to_lowercase();
        let exact = |at| Self { at, text: typed.to_owned(), assumes_utc: false, assumes_yesterday: false };
        let standard =
            OffsetDateTime::parse(text, &Rfc3339).or_else(|_| OffsetDateTime::parse(text, &Rfc2822));
        let time = if lower == "now" {
            exact(now)
        } else if let Some(at) = standard.ok().or_else(|| unix_time(text)) {
            exact(at)
        } else if let Some(parts) = Scanner(&lower).parts() {
            let (at, assumes_yesterday) = parts.resolve(now).ok_or(EXPECTED)?;
            Self { assumes_utc: parts.zone.is_none(), assumes_yesterday, ..exact(at) }
        } else {
            // A bare `25:00:00` is a mistyped time of day rather than an interval.
            let is_clock = text.contains(':') && !text.contains(char::is_alphabetic);
            match duration::parse(age(text)) {
                Ok(ago) if !is_clock => exact(now - ago),
                Err(error @ InvalidDuration::AmbiguousUnit) => return Err(error.to_string()),
                _ => return Err(EXPECTED.to_owned()),
            }
        };
        match time.at.checked_to_offset(UtcOffset::UTC).map(OffsetDateTime::year) {
            Some(0..=9999) => Ok(time),
            _ => Err("the year must be between 0000 and 9999".to_owned()),
        }
    }

    /// Describes each way in which the time may differ from the one that was meant. `local` is the operator's
    /// offset from UTC at that time, if it is known. Each description reads well after the typed text.
    pub fn warnings(&self, local: Option<UtcOffset>) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(local_time) = self.in_local_zone(local) {
            warnings.push(format!(
                "has no time zone, so it is read as UTC. For your local time, write {local_time:?}"
            ));
        }
        if self.assumes_yesterday {
            let at = timestamp(self.at);
            warnings.push(format!("is still in the future today, so it is read as yesterday ({at})"));
        }
        warnings
    }

    /// Describes why the time is too ambiguous for a change, and the spellings that are not. It has the same causes as
    /// [`Self::warnings`], and also reads well after the typed text.
    pub fn ambiguity(&self, local: Option<UtcOffset>) -> Option<String> {
        self.ambiguity_at(local, OffsetDateTime::now_utc())
    }

    fn ambiguity_at(&self, local: Option<UtcOffset>, now: OffsetDateTime) -> Option<String> {
        let local_time = self.in_local_zone(local);
        let cause = match local_time {
            Some(_) => "has no time zone, and yours is not UTC",
            None if self.assumes_yesterday => "has no date, and is still in the future today",
            None => return None,
        };
        let as_read = format!("{}{}", self.unquoted(), if self.assumes_utc { " UTC" } else { "" });
        let with_date = |text: String| match Self::parse_at(&text, now) {
            Ok(time) if time.assumes_yesterday => format!("\"yesterday {text}\""),
            _ => format!("\"{text}\""),
        };
        let spellings = Vec::from_iter(local_time.into_iter().chain([as_read]).map(with_date));
        Some(format!("{cause}: write {}", spellings.join(" or ")))
    }

    /// Returns the text with the operator's offset, if it has no time zone and that offset is not UTC.
    fn in_local_zone(&self, local: Option<UtcOffset>) -> Option<String> {
        let local = local.filter(|local| self.assumes_utc && !local.is_utc())?;
        let sign = if local.is_negative() { '-' } else { '+' };
        let (hours, minutes) = (local.whole_hours().abs(), local.minutes_past_hour().abs());
        Some(format!("{} {sign}{hours:02}:{minutes:02}", self.unquoted()))
    }

    fn unquoted(&self) -> &str {
        self.text.trim().trim_matches(['"', '\'']).trim()
    }
}

/// Returns the duration in an age such as `2h ago`, `-2h` or `now-2h`.
fn age(text: &str) -> &str {
    let lower = text.to_ascii_lowercase();
    if let Some(duration) = lower.strip_suffix(" ago") {
        return &text[..duration.len()];
    }
    let duration = lower.strip_prefix("now").unwrap_or(&lower).trim_start().strip_prefix('-');
    duration.map_or(text, |duration| &text[text.len() - duration.len()..])
}

/// Parses seconds or milliseconds since the Unix epoch. SQLite's timestamp columns contain milliseconds.
fn unix_time(text: &str) -> Option<OffsetDateTime> {
    let digits = text.strip_prefix('@').unwrap_or(text);
    let nanoseconds_per_unit = match digits.len() {
        _ if !digits.bytes().all(|byte| byte.is_ascii_digit()) => return None,
        // Longer or shorter numbers, and 10 digits that start with 20, are more likely compact dates.
        10 if digits.starts_with('1') => 1_000_000_000,
        13 => 1_000_000,
        _ => return None,
    };
    OffsetDateTime::from_unix_timestamp_nanos(digits.parse::<i128>().ok()? * nanoseconds_per_unit).ok()
}

#[derive(Clone, Copy)]
enum Day {
    Date(Date),
    DaysFromToday(i64),
}

/// The parts of a time. At least one of `day` and `clock` is set.
struct Parts {
    day: Option<Day>,
    clock: Option<Time>,
    zone: Option<UtcOffset>,
}

impl Parts {
    /// Returns the time in UTC, and whether a time of day was moved to yesterday.
    fn resolve(&self, now: OffsetDateTime) -> Option<(OffsetDateTime, bool)> {
        let zone = self.zone.unwrap_or(UtcOffset::UTC);
        let today = now.to_offset(zone).date();
        let date = match self.day {
            Some(Day::Date(date)) => date,
            Some(Day::DaysFromToday(days)) => today + time::Duration::days(days),
            None => today,
        };
        let at = date.with_time(self.clock.unwrap_or(Time::MIDNIGHT)).assume_offset(zone);
        let at = at.checked_to_offset(UtcOffset::UTC)?;
        let is_yesterday = self.day.is_none() && at > now;
        Some((if is_yesterday { at - time::Duration::DAY } else { at }, is_yesterday))
    }
}

/// The unread rest of a time in lower case.
#[derive(Clone, Copy)]
struct Scanner<'a>(&'a str);

impl<'a> Scanner<'a> {
    fn parts(mut self) -> Option<Parts> {
        let day = self.optional(Self::day);
        let clock = self.optional(Self::clock);
        let zone = self.optional(Self::zone);
        (self.0.is_empty() && (day.is_some() || clock.is_some())).then_some(Parts { day, clock, zone })
    }

    /// Skips whitespace and runs `read`. Consumes nothing if that fails.
    fn optional<T>(&mut self, read: fn(&mut Self) -> Option<T>) -> Option<T> {
        let mut rest = Self(self.0.trim_start());
        let value = read(&mut rest)?;
        *self = rest;
        Some(value)
    }

    /// Consumes and returns the first of `words` that the text starts with.
    fn word(&mut self, words: &[&'static str]) -> Option<&'static str> {
        let word = words.iter().find(|word| self.0.starts_with(**word))?;
        self.0 = &self.0[word.len()..];
        Some(word)
    }

    fn digits(&mut self) -> &'a str {
        let (digits, rest) = self.0.split_at(self.0.bytes().take_while(u8::is_ascii_digit).count());
        self.0 = rest;
        digits
    }

    /// Consumes a number that has from `fewest` to `most` digits.
    fn number<T: std::str::FromStr>(&mut self, fewest: usize, most: usize) -> Option<T> {
        Some(self.digits()).filter(|digits| (fewest..=most).contains(&digits.len()))?.parse().ok()
    }

    /// Consumes minutes or seconds, with the colon before them.
    fn after_colon(&mut self) -> Option<u8> {
        self.word(&[":"])?;
        self.number(2, 2)
    }

    fn day(&mut self) -> Option<Day> {
        match self.word(&["yesterday", "today", "tomorrow"]) {
            Some("yesterday") => return Some(Day::DaysFromToday(-1)),
            Some("today") => return Some(Day::DaysFromToday(0)),
            Some(_) => return Some(Day::DaysFromToday(1)),
            None => {}
        }
        let year = self.number(4, 4)?;
        let separator = self.word(&["-", "/"])?;
        let month = Month::try_from(self.number::<u8>(1, 2)?).ok()?;
        self.word(&[separator])?;
        Date::from_calendar_date(year, month, self.number(1, 2)?).ok().map(Day::Date)
    }

    fn clock(&mut self) -> Option<Time> {
        self.word(&["t", "at ", ", "]);
        let hour: u8 = self.number(1, 2)?;
        let minute = self.optional(Self::after_colon);
        let second = self.optional(Self::after_colon);
        let mut nanosecond = 0;
        if second.is_some() && self.word(&[".", ","]).is_some() {
            let fraction = Some(self.digits()).filter(|digits| !digits.is_empty())?;
            nanosecond = format!("{fraction:0<9.9}").parse().ok()?;
        }
        let hour = match self.optional(|rest| rest.word(&["am", "pm"])) {
            Some(half) if (1..=12).contains(&hour) => hour % 12 + if half == "pm" { 12 } else { 0 },
            None if minute.is_some() => hour,
            _ => return None,
        };
        Time::from_hms_nano(hour, minute.unwrap_or(0), second.unwrap_or(0), nanosecond).ok()
    }

    /// Consumes a time zone. Abbreviations such as CST are not supported, because many have several meanings.
    fn zone(&mut self) -> Option<UtcOffset> {
        let name = self.word(&["utc", "gmt", "z"]);
        let Some(offset) = self.optional(Self::offset) else { return name.map(|_| UtcOffset::UTC) };
        // Go prints the zone's name after its offset, as in `+0100 CET`.
        let suffix = self.0.strip_prefix(' ').unwrap_or_default();
        if (3..=5).contains(&suffix.len()) && suffix.bytes().all(|byte| byte.is_ascii_lowercase()) {
            self.0 = "";
        }
        Some(offset)
    }

    fn offset(&mut self) -> Option<UtcOffset> {
        let sign = if self.word(&["+", "-"])? == "+" { 1 } else { -1 };
        let digits = self.digits();
        let (hours, minutes): (u8, u8) = match digits.len() {
            1 | 2 => (digits.parse().ok()?, self.optional(Self::after_colon).unwrap_or(0)),
            4 => (digits[..2].parse().ok()?, digits[2..].parse().ok()?),
            _ => return None,
        };
        let seconds = sign * (i32::from(hours) * 3600 + i32::from(minutes) * 60);
        UtcOffset::from_whole_seconds(seconds).ok().filter(|_| hours <= 15 && minutes < 60)
    }
}

#[cfg(test)]
#[path = "typed_time_tests.rs"]
mod tests;
