//! Tests the accepted spellings of times.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use time::macros::{datetime, offset};

use super::*;

const NOW: OffsetDateTime = datetime!(2026-12-24 15:30:10 UTC);

fn parse(text: &str) -> Result<OffsetDateTime, String> {
    TypedTime::parse_at(text, NOW).map(|time| time.at)
}

fn random() -> (StdRng, u64) {
    let seed = std::env::var("OUTBOX_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    (StdRng::seed_from_u64(seed), seed)
}

#[test]
fn absolute_and_relative_times_are_parsed() {
    for (text, expected) in [
        ("2026-12-15T14:00:00Z", datetime!(2026-12-15 14:00 UTC)),
        ("2026-12-15T14:00:00+01:00", datetime!(2026-12-15 13:00 UTC)),
        ("2026-12-15 14:00", datetime!(2026-12-15 14:00 UTC)),
        ("2026-12-15T14:00:30", datetime!(2026-12-15 14:00:30 UTC)),
        ("2026-12-15T14:00Z", datetime!(2026-12-15 14:00 UTC)),
        (" 2026-03-04 14:00:00.123456+00 ", datetime!(2026-03-04 14:00:00.123456 UTC)),
        ("'2026-03-04 14:00:00 UTC'", datetime!(2026-03-04 14:00 UTC)),
        ("2026-03-04 14:00:00,5", datetime!(2026-03-04 14:00:00.5 UTC)),
        ("2026-03-04 14:00:00 +0100 CET", datetime!(2026-03-04 13:00 UTC)),
        ("Wed, 04 Mar 2026 14:00:00 GMT", datetime!(2026-03-04 14:00 UTC)),
        ("2026/3/4 9:00", datetime!(2026-03-04 9:00 UTC)),
        ("2026-12-15", datetime!(2026-12-15 0:00 UTC)),
        ("2026-12-15 -05:00", datetime!(2026-12-15 5:00 UTC)),
        ("1772632800", datetime!(2026-03-04 14:00 UTC)),
        ("1772632800123", datetime!(2026-03-04 14:00:00.123 UTC)),
        ("14:05", datetime!(2026-12-24 14:05 UTC)),
        ("4:05", datetime!(2026-12-24 4:05 UTC)),
        ("14:00Z", datetime!(2026-12-24 14:00 UTC)),
        ("16:00 UTC+1", datetime!(2026-12-24 15:00 UTC)),
        ("00:15+09", datetime!(2026-12-24 15:15 UTC)),
        ("2pm", datetime!(2026-12-24 14:00 UTC)),
        ("12:30 AM", datetime!(2026-12-24 0:30 UTC)),
        ("22:00", datetime!(2026-12-23 22:00 UTC)),
        ("Yesterday", datetime!(2026-12-23 0:00 UTC)),
        ("yesterday at 14:00", datetime!(2026-12-23 14:00 UTC)),
        ("today", datetime!(2026-12-24 0:00 UTC)),
        ("today +09:00", datetime!(2026-12-24 15:00 UTC)),
        ("today 22:00", datetime!(2026-12-24 22:00 UTC)),
        ("NOW", NOW),
        ("0", NOW),
        ("30m", datetime!(2026-12-24 15:00:10 UTC)),
        ("2H Ago", datetime!(2026-12-24 13:30:10 UTC)),
        ("-2h", datetime!(2026-12-24 13:30:10 UTC)),
        ("now-2h", datetime!(2026-12-24 13:30:10 UTC)),
        ("1 day 02:00:00", datetime!(2026-12-23 13:30:10 UTC)),
    ] {
        assert_eq!(parse(text), Ok(expected), "{text}");
    }
}

#[test]
fn invalid_and_ambiguous_times_are_rejected() {
    for text in [
        "",
        "soon",
        "14",
        "25:00",
        "25:00:00",
        "13pm",
        "2026-13-01",
        "2026-02-30",
        "01/02/2026",
        "2026030414",
        "14:00 CST",
        "14:00+01:75",
        "14:00-16:00",
        "1H30M",
        "999999999999y",
        "9999-12-31T23:00:00-05:00",
        "0000-01-01 00:00+01",
    ] {
        assert!(parse(text).is_err(), "{text}: {:?}", parse(text));
    }
}

#[test]
fn assumptions_are_reported() {
    let warnings = |text, local| TypedTime::parse_at(text, NOW).unwrap().warnings(Some(local)).join("; ");
    for (text, local, expected) in [
        ("14:00", offset!(-3:30), "read as UTC. For your local time, write \"14:00 -03:30\""),
        ("yesterday", offset!(+1), "write \"yesterday +01:00\""),
        ("16:00", offset!(UTC), "read as yesterday (2026-12-23T16:00:00Z)"),
    ] {
        assert!(warnings(text, local).contains(expected), "{text}: {}", warnings(text, local));
    }
    assert_eq!(warnings("14:00", offset!(UTC)), "");
    for text in ["14:00Z", "16:00 +01:00", "2026-12-15T14:00:00Z", "30m", "30 months", "now"] {
        assert_eq!(warnings(text, offset!(+1)), "", "{text}");
    }
}

#[test]
fn an_ambiguous_time_has_spellings_that_are_not_ambiguous() {
    let ambiguity =
        |text: &str, local| TypedTime::parse_at(text, NOW).unwrap().ambiguity_at(Some(local), NOW);
    for (text, local, expected) in [
        ("14:00", offset!(+2), r#""14:00 +02:00" or "14:00 UTC""#),
        ("16:00", offset!(+2), r#""16:00 +02:00" or "yesterday 16:00 UTC""#),
        ("2026-12-15", offset!(-3:30), r#""2026-12-15 -03:30" or "2026-12-15 UTC""#),
        ("16:00", offset!(UTC), r#""yesterday 16:00 UTC""#),
        ("18:00 +01:00", offset!(+1), r#""yesterday 18:00 +01:00""#),
    ] {
        let problem = ambiguity(text, local).expect(text);
        assert!(problem.ends_with(&format!(": write {expected}")), "{problem}");
        expected.split(" or ").for_each(|spelling| assert_eq!(ambiguity(spelling, local), None));
    }
    assert_eq!(ambiguity("14:00", offset!(UTC)), None);
    assert!(TypedTime::parse_at("30M ago", NOW).unwrap_err().contains("m for minutes"));
}

#[test]
fn every_spelling_of_a_random_time_has_the_same_value() {
    let (mut random, seed) = random();
    for _ in 0..2000 {
        let minutes = random.random_range(-48..=56) * 15 * i32::from(random.random_bool(0.8));
        let zone = UtcOffset::from_whole_seconds(minutes * 60).unwrap();
        let (sign, h, m) = (if minutes < 0 { '-' } else { '+' }, minutes.abs() / 60, minutes.abs() % 60);
        let mut zones = vec![format!("{sign}{h:02}:{m:02}"), format!(" {sign}{h:02}{m:02}")];
        zones.extend(
            (m == 0).then(|| [format!("{sign}{h:02}"), format!(" GMT{sign}{h}")]).into_iter().flatten(),
        );
        zones.extend(["", "Z", " UTC", " utc"].map(str::to_owned).into_iter().filter(|_| minutes == 0));

        let unit = *[1, 1000, 1_000_000, 60_000_000].choose(&mut random).unwrap();
        let microseconds = random.random_range(0..4_000_000_000_000_000_i128) / unit * unit;
        let at = OffsetDateTime::from_unix_timestamp_nanos(microseconds * 1000).unwrap().to_offset(zone);
        let rest = match unit {
            1 => format!(":{:02}.{:06}", at.second(), at.microsecond()),
            1000 => format!(":{:02}.{:03}", at.second(), at.millisecond()),
            1_000_000 => format!(":{:02}", at.second()),
            _ => String::new(),
        };
        let (hour, minute, half) = (at.hour(), at.minute(), if at.hour() < 12 { "am" } else { " PM" });
        let clocks = [
            format!("T{hour:02}:{minute:02}{rest}"),
            format!(" {hour}:{minute:02}{rest}"),
            format!(" {}:{minute:02}{rest}{half}", (hour + 11) % 12 + 1),
        ];
        let text = format!(
            "{}{}{}",
            at.date(),
            clocks.choose(&mut random).unwrap(),
            zones.choose(&mut random).unwrap()
        );
        assert_eq!(parse(&text), Ok(at), "{text:?} with seed {seed}");
    }
}

#[test]
fn random_text_never_causes_a_panic() {
    let pieces = [
        "9999-12-31",
        "0000-01-01",
        "23:59",
        "0",
        "12",
        "99999999999",
        ":",
        ".",
        "-",
        "+",
        " ",
        "T",
        "Z",
        "now",
        " ago",
        "y",
        "M",
        "pm",
        "today",
        "İ",
        "é",
    ];
    let (mut random, _) = random();
    for _ in 0..20_000 {
        let text: String =
            (0..random.random_range(0..7)).map(|_| *pieces.choose(&mut random).unwrap()).collect();
        if let Ok(time) = TypedTime::parse_at(&text, NOW) {
            time.warnings(Some(offset!(+1)));
            let printed = timestamp(time.at.to_offset(UtcOffset::UTC));
            assert_eq!(
                parse(&printed).map(OffsetDateTime::unix_timestamp),
                Ok(time.at.unix_timestamp()),
                "{text:?}"
            );
        }
    }
}
