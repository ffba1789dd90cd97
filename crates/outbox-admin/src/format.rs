//! Formats numbers, times and phrases for human-readable output.

use std::time::Duration;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// An estimate is rounded to this many significant digits.
const SIGNIFICANT_DIGITS: u32 = 3;

/// Formats a number with thousands separators.
pub fn number(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats an exact number as `1,235`, and an estimate as `~1,240`.
pub fn figure(count: u64, is_estimate: bool) -> String {
    if !is_estimate {
        return number(count);
    }
    let unit = 10_u64.pow((count.max(1).ilog10() + 1).saturating_sub(SIGNIFICANT_DIGITS));
    format!("~{}", number((count + unit / 2) / unit * unit))
}

/// Formats a count with a noun that has a regular plural: `1 claim`, `2,000 claims`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
}

/// Formats a count as `1 event` or `2,000 events`.
pub fn events(count: u64) -> String {
    counted(count, "event")
}

/// Formats a count as `1 job is` or `2,000 jobs are`.
pub fn counted_are(count: u64, noun: &str) -> String {
    format!("{} {}", counted(count, noun), if count == 1 { "is" } else { "are" })
}

/// Formats a count as `1 event is` or `2,000 events are`.
pub fn events_are(count: u64) -> String {
    counted_are(count, "event")
}

/// Formats a count as `1 job is waiting` or `2,000 jobs are waiting`.
pub fn counted_waiting(count: u64, noun: &str) -> String {
    format!("{} waiting", counted_are(count, noun))
}

/// Formats a count as `1 event is waiting` or `2,000 events are waiting`.
pub fn events_waiting(count: u64) -> String {
    counted_waiting(count, "event")
}

/// Adds the indefinite article to `job` or `event`.
pub fn one(noun: &str) -> &'static str {
    if noun == "job" { "a job" } else { "an event" }
}

/// Converts the first letter to upper case.
pub fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().into_iter().flat_map(char::to_uppercase).chain(chars).collect()
}

/// Formats a duration, using coarser units for longer durations.
pub fn duration(time: Duration) -> String {
    match time.as_secs() {
        0 => format!("{} ms", time.as_millis()),
        seconds @ 1..60 => format!("{seconds} s"),
        seconds @ 60..3600 => format!("{} min", seconds / 60),
        seconds @ 3600..7200 if seconds >= 3660 => format!("1 h {} min", seconds % 3600 / 60),
        seconds @ 3600..86_400 => format!("{} h", seconds / 3600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

/// Formats a latency, with one decimal place where whole units would be too coarse.
pub fn latency(time: Duration) -> String {
    match time.as_secs_f64() * 1000.0 {
        milliseconds @ ..10.0 => format!("{milliseconds:.1} ms"),
        milliseconds @ 1000.0..10_000.0 => format!("{:.1} s", milliseconds / 1000.0),
        _ => duration(time),
    }
}

/// Formats a time as RFC 3339, truncated to whole seconds.
pub fn timestamp(time: OffsetDateTime) -> String {
    let time = time.replace_nanosecond(0).unwrap_or(time);
    time.format(&Rfc3339).unwrap_or_else(|_| "-".to_owned())
}

/// Returns the duration from `time` to `now`, or zero if `time` is later.
pub fn since(now: OffsetDateTime, time: OffsetDateTime) -> Duration {
    Duration::try_from(now - time).unwrap_or_default()
}

/// Adds a full stop to `text` if needed, so that another sentence can follow.
pub fn sentence(text: &str) -> String {
    let text = text.trim().trim_end_matches([';', ':', ',']);
    let is_ended = text.ends_with(['.', '!', '?']);
    format!("{text}{}", if is_ended || text.is_empty() { "" } else { "." })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_durations_are_formatted() {
        assert_eq!([0, 999, 1000, 1_234_567].map(number), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!([1, 1200].map(events), ["1 event", "1,200 events"]);
        let spans =
            [0, 59, 60, 3599, 3600, 3700, 7300, 90_000].map(|seconds| duration(Duration::from_secs(seconds)));
        assert_eq!(spans, ["0 ms", "59 s", "1 min", "59 min", "1 h", "1 h 1 min", "2 h", "1 d"]);
    }

    #[test]
    fn only_estimates_are_rounded() {
        assert_eq!(
            [0, 42, 1235, 399_960].map(|count| figure(count, true)),
            ["~0", "~42", "~1,240", "~400,000"]
        );
        assert_eq!(figure(1235, false), "1,235");
    }

    #[test]
    fn sentences_end_with_one_punctuation_mark() {
        assert_eq!(["a", "a.", "a?", "a; ", ""].map(sentence), ["a.", "a.", "a?", "a.", ""]);
    }
}
