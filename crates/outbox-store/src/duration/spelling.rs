//! The accepted ways to write a duration.

use std::time::Duration;

/// The longest duration, 1,000 years. Longer ones are shortened to it, so that calculations with dates and
/// deadlines cannot overflow. As a retention period, it keeps events indefinitely.
pub const FOREVER: Duration = Duration::from_secs(1000 * 31_557_600);

/// The reason that text is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDuration {
    /// The text has the unit `M`, which is often meant as minutes, and is months in other programs.
    #[error("the unit M is ambiguous: write m for minutes, or months")]
    AmbiguousUnit,
    /// The text has no known form.
    #[error("expected a duration with a unit, such as 30s, 5m, 2h or 7d")]
    Unknown,
}

/// Parses a duration such as `90s`, `1h 30m`, `2 Hours`, ISO 8601's `PT5M` or psql's `1 day 02:00:00`.
///
/// Units are case-insensitive, except that `m` is minutes and `M` is rejected.
///
/// # Errors
///
/// Returns an error if the text is not a duration, or if its meaning is unclear.
pub fn parse(text: &str) -> Result<Duration, InvalidDuration> {
    let text = text.trim();
    let iso_8601 = from_iso_8601(text);
    if iso_8601.is_none() && text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M") {
        return Err(InvalidDuration::AmbiguousUnit);
    }
    let parsed = humantime::parse_duration(text).or_else(|_| {
        let respelled = iso_8601.map_or_else(|| from_words(text), Ok)?;
        humantime::parse_duration(&respelled).map_err(|_| InvalidDuration::Unknown)
    });
    Ok(parsed?.min(FOREVER))
}

/// Rewrites a duration such as `P1DT2H` in humantime's syntax.
fn from_iso_8601(text: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    let text = text.strip_prefix('p')?;
    let (date, time) = text.split_once('t').unwrap_or((text, ""));
    let is_valid = |part: &str, units: &str| {
        part.split_inclusive(char::is_alphabetic)
            .all(|item| item.strip_suffix(|unit| units.contains(unit)).is_some_and(is_number))
    };
    (is_valid(date, "ymwd") && is_valid(time, "hms")).then(|| date.replace('m', "months") + time)
}

/// Rewrites a duration such as `1 Hour, 30 Minutes` or `2 mons 02:00:00` in humantime's syntax.
fn from_words(text: &str) -> Result<String, InvalidDuration> {
    let mut respelled = String::new();
    for word in text.to_lowercase().split_whitespace().filter(|word| *word != "and") {
        // humantime would join two numbers, and read `1 5m` as 15 minutes.
        if respelled.ends_with(|c: char| c.is_ascii_digit()) && !word.starts_with(char::is_alphabetic) {
            return Err(InvalidDuration::Unknown);
        }
        let word = word.strip_suffix(',').unwrap_or(word);
        if let [hours, minutes, seconds] = word.split(':').collect::<Vec<_>>()[..] {
            let is_sexagesimal = |part: &str| is_number(part) && part.parse().is_ok_and(|n: f64| n < 60.0);
            if !(is_number(hours) && is_sexagesimal(minutes) && is_sexagesimal(seconds)) {
                return Err(InvalidDuration::Unknown);
            }
            respelled += &format!(" {hours}h {minutes}m {seconds}s");
            continue;
        }
        let (number, unit) = word.split_at(word.trim_end_matches(char::is_alphabetic).len());
        let unit = match unit {
            "mo" | "mon" | "mons" => "months",
            "millisecond" | "milliseconds" | "msecs" => "ms",
            "microsecond" | "microseconds" | "μs" => "us",
            other => other,
        };
        respelled += &format!(" {number}{unit}");
    }
    Ok(respelled)
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
}
