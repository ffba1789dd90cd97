use croner::parser::{CronParser, FixedTimeRule, Year};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::field::Field;
use super::*;

fn parse(text: &str) -> Expression {
    Expression::parse(text).unwrap()
}

#[track_caller]
fn assert_mentions(text: &str, message: &str, phrases: &[&str]) {
    assert!(message.starts_with(&format!("cron = {text:?} ")), "{message}");
    for phrase in phrases {
        assert!(message.contains(phrase), "{phrase:?} is missing in: {message}");
    }
}

#[test]
fn a_step_from_a_value_continues_to_the_end_of_its_field() {
    for (text, meaning) in [
        ("0/5 * * * *", "*/5 * * * *"),
        ("5/15,7 * * * *", "5-59/15,7 * * * *"),
        ("10/20 0 0/1 * * ?", "10-59/20 0 */1 * * *"),
        ("0 0 2/10 feb/3 *", "0 0 2-31/10 2-12/3 *"),
        ("0 0 1 * +TUE/2", "0 0 1 * +2-7/2"),
    ] {
        assert_eq!(parse(text).cron, parse(meaning).cron, "{text}");
    }
}

#[test]
fn a_refusal_gives_the_cause_and_the_fix() {
    for (text, phrases) in [
        ("", &["0 fields", "hour 0-23"][..]),
        ("* * * *", &["4 fields", "five fields"]),
        ("0 1, 2, 3 * * *", &["7 fields", "spaces only between fields"]),
        ("0 1, 2 * * *", &["minute field (0-59)", "without spaces", "With six fields"]),
        ("daily", &["write \"@daily\""]),
        ("@fortnightly", &["not a known name", "@weekly"]),
        ("@reboot", &["outbox enqueue"]),
        ("@every 5m", &["write \"*/5 * * * *\""]),
        ("@every 10s", &["write \"*/10 * * * * *\""]),
        ("rate(6 hours)", &["write \"0 */6 * * *\""]),
        ("@every 90m", &["is an interval", "five fields"]),
        ("0 9 * * * # note", &["comment", "write \"0 9 * * *\""]),
        ("CRON_TZ=Europe/Berlin 0 9 * * *", &["timezone = \"Europe/Berlin\"", "write \"0 9 * * *\""]),
        ("0 9 * * * UTC", &["timezone = \"UTC\"", "write \"0 9 * * *\""]),
        ("cron(0 9 * * ? *)", &["keep only the fields"]),
        ("0 9 * * * /usr/bin/backup", &["outbox work", "write \"0 9 * * *\""]),
        ("@daily root backup", &["\"root backup\"", "write \"@daily\""]),
        ("0 9 * * * 2030", &["year", "write \"0 9 * * *\""]),
        ("0 0 9 * * ? *", &["year", "write \"0 0 9 * * ?\""]),
        ("0 9 * * ? *", &["month field (1-12 or JAN-DEC)", "year"]),
        ("60 * * * * *", &["second field (0-59)", "from 0 to 59"]),
        ("0 24 * * *", &["hour field (0-23)", "0 for midnight"]),
        ("0 0 0 * *", &["day of month field (1-31)", "write 1"]),
        ("0 0 * * 1-8", &["day of week field (0-7 or SUN-SAT)", "8 is out of range"]),
        ("60/5 * * * *", &["minute field", "60 is out of range"]),
        ("0 22-2 * * *", &["hour field", "write 22-23,0-2"]),
        ("0 22-4/2 * * *", &["write 22,0,2,4"]),
        ("0 0 * * FRI-MON", &["write FRI-SAT,SUN-MON"]),
        ("0 0 * DEC-FEB *", &["write DEC,JAN-FEB"]),
        ("*/0 * * * *", &["minute field", "from 1 to 60"]),
        ("/5 * * * *", &["write */5"]),
        ("0/90 * * * *", &["minute field", "longer than 60 minutes"]),
        ("0 0 */36 * * *", &["hour field", "longer than 24 hours"]),
        ("0 0 L-1 * *", &["day of month field", "write L"]),
        ("0 0 1-5W * *", &["day of month field", "31W"]),
        ("0 0 * * L", &["day of week field", "5L"]),
        ("0 0 * * MON#6", &["day of week field", "from 1 to 5"]),
        ("0 0 * * 1,+2", &["day of week field", "only at the start"]),
        ("0 0 * * Monday-Friday", &["write MON"]),
        ("0 0 MON * *", &["day of month field", "belongs in the day of week field"]),
        ("H * * * *", &["minute field", "choose a value"]),
        ("0 9:30 * * *", &["hour field", "\"9:30\" is not a value"]),
    ] {
        let error = Expression::parse(text).unwrap_err();
        assert_mentions(text, &error, phrases);
        assert_eq!(error.contains("ascending"), phrases.concat().contains(','), "{error}");
    }
}

#[test]
fn a_misleading_expression_is_ambiguous_and_its_fixes_are_not() {
    for (text, phrases, fixes) in [
        ("0 0 */90 * *", &["every 90 days", "only 1."][..], &["0 0 1 * *"][..]),
        ("0 0 1 */18 *", &["every 18 months", "only JAN."], &["0 0 1 JAN *"]),
        ("0 0 * * */14", &["every 14 days", "only SUN."], &["0 0 * * SUN"]),
        ("0 0 */30 * *", &["only 1,31."], &["0 0 1,31 * *"]),
        ("*/45 * * * *", &["every 45 minutes", "only 0,45."], &["0,45 * * * *"]),
        ("0 9-17/12 * * *", &["only 9."], &["0 9 * * *"]),
        ("0 0 * * 1/2", &["fires on MON,WED,FRI,SUN"], &["0 0 * * MON,WED,FRI,SUN"]),
        (
            "0 0 1-7 * */7",
            &["Debian", "\"0 0 1-7 * +*/7\""],
            &["0 0 1-7 * +*/7", "0 0 1,2,3,4,5,6,7 * 0-6/7"],
        ),
        ("0 0 */2 * MON", &["Debian", "\"0 0 */2 * +MON\""], &["0 0 */2 * +MON", "0 0 1-31/2 * MON"]),
        ("0 0 1 * 0-6", &["which is every day"], &["0 0 1 * +0-6"]),
        ("0 0 1-7 * MON", &["\"0 0 1-7 * +MON\""], &["0 0 1-7 * +MON", "0 0 1,2,3,4,5,6,7 * MON"]),
        ("0 0 9 ? * 2-6", &["fires on TUE", "Quartz reads 2 as MON"], &["0 0 9 ? * MON-FRI"]),
        ("* */2 * * *", &["every minute", "\"0 */2 * * *\""], &["0 */2 * * *", "0-59 */2 * * *"]),
    ] {
        let ambiguities = parse(text).ambiguities;
        assert_eq!(ambiguities.len(), 1, "{text}: {ambiguities:?}");
        assert_mentions(text, &ambiguities[0], phrases);
        for fix in fixes {
            assert_eq!(parse(fix).ambiguities, [""; 0]);
        }
    }
}

#[test]
fn ordinary_expressions_are_not_ambiguous() {
    let texts = "@weekly|* * * * *|*/15 * * * *|0/5 * * * *|5/15 * * * *|*/7 * * * *|*/60 * * * *|0 */24 * * *|\
                 0 0 */2 * *|0 0 1 */3 *|0 0 1 */12 *|0 0 * * */7|0 9 * * MON-FRI|30 4 1,15 * 5|* 9-17 * * *|\
                 0 9-17/2 * * 1-5|0 0 12 1/1 * ?|0 0 L * *|0 0 15W * *|0 0 ? * 5L|0 9 * * MON#1|*/10 * * * * *";
    for text in texts.split('|') {
        assert_eq!(parse(text).ambiguities, [""; 0]);
    }
}

/// Parses an expression as 0.1.1 did, whose stored schedules must keep their ticks.
fn parse_as_released(text: &str) -> Option<Cron> {
    let has_long_step = text.split_whitespace().rev().skip(3).zip([24, 60, 60]).any(|(field, size)| {
        field
            .split(',')
            .filter_map(|item| item.split_once('/')?.1.parse::<u32>().ok())
            .any(|step| step > size)
    });
    let parser = CronParser::builder().year(Year::Disallowed).fixed_time_rule(FixedTimeRule::NoWildcard);
    parser.build().parse(text).ok().filter(|_| !has_long_step)
}

/// Returns a list item that is usually valid.
fn random_item(rng: &mut StdRng, field: Field) -> String {
    const TOKENS: [&str; 22] = [
        "*",
        "?",
        "/",
        "-",
        ",",
        "#",
        "+",
        "L",
        "W",
        "0",
        "1",
        "5",
        "7",
        "31",
        "90",
        "65535",
        "99999999999",
        "sun",
        "FRI",
        "Dec",
        "é",
        " ",
    ];
    let start = rng.random_range(field.first()..=field.last());
    let (end, step) = (rng.random_range(start..=field.last()), rng.random_range(1..=field.period() + 2));
    match rng.random_range(0..16) {
        0..=4 => "*".to_owned(),
        5 | 6 => start.to_string(),
        7 => field.label(start).to_lowercase(),
        8 => format!("{}-{}", field.label(start), field.label(end)),
        9 => format!("*/{step}"),
        10 => format!("{start}-{end}/{step}"),
        11 => format!("{}/{step}", field.label(start)),
        12 if field == Field::DayOfMonth => (*["L", "LW", "15W", "?"].choose(rng).unwrap()).to_owned(),
        12 if field == Field::DayOfWeek => {
            (*["5L", "FRIL", "1#2", "+1", "?"].choose(rng).unwrap()).to_owned()
        }
        12 | 13 => format!("{start},{}", random_item(rng, field)),
        14 => format!("{},{end}", random_item(rng, field)),
        _ => (0..rng.random_range(1..5)).map(|_| *TOKENS.choose(rng).unwrap()).collect(),
    }
}

#[test]
fn released_expressions_keep_their_meaning_and_other_text_is_explained() {
    let mut rng = StdRng::seed_from_u64(1);
    let (mut released, mut refused) = (0, 0);
    for _ in 0..5000 {
        let fields = &Field::ALL[rng.random_range(0..=1)..];
        let text = fields.iter().map(|field| random_item(&mut rng, *field)).collect::<Vec<_>>().join(" ");
        match (parse_as_released(&text), Expression::parse(&text)) {
            // The ticks depend only on the parsed value and the time zone.
            (Some(before), now) => {
                assert_eq!(Ok(before), now.map(|expression| expression.cron), "{text}");
                released += 1;
            }
            (None, Ok(_)) => assert!(text.contains('/'), "{text}"),
            (None, Err(error)) => {
                let has_five_or_six_fields = Fields::split(&text).is_some();
                assert!(!(has_five_or_six_fields && error.contains("write five fields")), "{error}");
                refused += 1;
            }
        }
    }
    assert!(released > 1000 && refused > 1000, "{released} released and {refused} refused");
    for name in ["@hourly", " @Daily ", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"] {
        assert_eq!(parse_as_released(name), Some(parse(name).cron));
    }
}
