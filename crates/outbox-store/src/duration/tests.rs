//! Tests the accepted spellings of durations.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::JobPolicy;

const MONTH: u64 = 2_630_016;

fn random() -> (StdRng, u64) {
    let seed = std::env::var("OUTBOX_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    (StdRng::seed_from_u64(seed), seed)
}

#[test]
fn common_spellings_are_accepted() {
    for (text, seconds) in [
        ("0", 0),
        (" 0 ", 0),
        ("2H", 7200),
        ("1.5 Hours", 5400),
        ("1 hour, 30 minutes", 5400),
        ("1 hour and 30 MINS", 5400),
        ("2000 milliseconds", 2),
        ("5m", 300),
        ("5months", 5 * MONTH),
        ("PT5M", 300),
        ("P5M", 5 * MONTH),
        ("00:05:00", 300),
        ("2 mons 1 day 02:00:00", 2 * MONTH + 93_600),
        ("99999y", FOREVER.as_secs()),
    ] {
        assert_eq!(parse(text), Ok(Duration::from_secs(seconds)), "{text}");
    }
}

#[test]
fn unclear_spellings_are_rejected() {
    for text in ["", "5", "-5m", "1,5h", "1, 5h", "1 5H", "1 02:00:00", "1:30", "0:61:00", "P", "PT5", "P5H"]
    {
        assert_eq!(parse(text), Err(InvalidDuration::Unknown), "{text}");
    }
    for text in ["5M", "1h 30M", " 5 M ", "1H30M"] {
        assert_eq!(parse(text), Err(InvalidDuration::AmbiguousUnit), "{text}");
    }
}

#[test]
fn every_spelling_of_a_random_duration_has_the_same_value() {
    let (mut random, seed) = random();
    for _ in 0..500 {
        let [d, h, m, s] = [400, 24, 60, 60].map(|limit: u64| random.random_range(0..limit));
        let expected = Duration::from_secs(((d * 24 + h) * 60 + m) * 60 + s);
        for text in [
            humantime::format_duration(expected).to_string(),
            format!("{d}D{h}H{m}m{s}S"),
            format!(" {d} Days, {h} HOURS, {m} Min and {s} seconds\n"),
            format!("{d} days {h:02}:{m:02}:{s:02}"),
            format!("{}:{m:02}:{s:02}.000", d * 24 + h),
            format!("P{d}DT{h}H{m}M{s}S"),
        ] {
            assert_eq!(parse(&text), Ok(expected), "{text:?} with seed {seed}");
        }
    }
}

#[test]
fn random_text_keeps_the_meaning_that_humantime_gives_it() {
    let pieces = [
        "0",
        "1",
        "59",
        "99999999999",
        " ",
        ".",
        ",",
        ":",
        "m",
        "M",
        "h",
        "H",
        "y",
        "P",
        "T",
        "mon",
        "µs",
        "İ",
    ];
    let (mut random, seed) = random();
    for _ in 0..20_000 {
        let text: String =
            (0..random.random_range(0..7)).map(|_| *pieces.choose(&mut random).unwrap()).collect();
        let parsed = parse(&text);
        if let Ok(released) = humantime::parse_duration(&text)
            && !(text.contains('M') && parsed == Err(InvalidDuration::AmbiguousUnit))
        {
            assert_eq!(parsed, Ok(released.min(FOREVER)), "{text:?} with seed {seed}");
        }
    }
}

#[test]
fn older_versions_can_read_a_stored_policy_that_keeps_jobs_forever() {
    let policy = JobPolicy { keep_for: FOREVER, ..JobPolicy::default() };
    let stored: serde_json::Value = serde_json::from_str(&policy.to_json()).unwrap();
    assert_eq!(humantime::parse_duration(stored["keep_for"].as_str().unwrap()), Ok(FOREVER));
    assert!(stored["failed_keep_for"].is_null());
}
