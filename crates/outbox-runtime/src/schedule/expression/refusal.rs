//! Explains why a cron expression is invalid, and how to correct it.

use jiff::tz::TimeZone;

use super::field::{Field, Fields, number, parse_standard};

const NAMES: &str = "@hourly, @daily, @weekly, @monthly or @yearly";

/// Returns the problem with an invalid expression, as a phrase that follows the expression.
pub(super) fn explain(text: &str) -> String {
    let words: Vec<_> = text.split_whitespace().collect();
    extra_text(&words)
        .or_else(|| unknown_name(&words))
        .or_else(|| invalid_item(&Fields::split(text)?))
        .unwrap_or_else(|| field_count(&words))
}

/// Returns the problem with a valid expression that matches no date.
pub(super) fn explain_no_date(text: &str) -> String {
    let (day, month, weekday) = (Field::DayOfMonth, Field::Month, Field::DayOfWeek);
    if text.contains('+') {
        format!(
            "never fires, because no date matches the {day}, the {month} and the {weekday}: change one of them, or \
             remove the + to fire when either day field matches"
        )
    } else {
        format!(
            "never fires, because no day in its {day} exists in a month of its {month}: choose an earlier day, or \
             write L for the last day of the month"
        )
    }
}

fn is_valid(text: &str) -> bool {
    Fields::split(text).map_or_else(|| parse_standard(text), |fields| fields.parse()).is_some()
}

/// Returns advice to write the remaining words, if they are a valid expression.
fn keep_only(words: &[&str]) -> String {
    let rest = words.join(" ");
    if is_valid(&rest) { format!(", and write {rest:?}") } else { String::new() }
}

/// Recognises the text that crontab files and other schedulers put around an expression.
fn extra_text(words: &[&str]) -> Option<String> {
    let ((first, after_first), (last, before_last)) = (words.split_first()?, words.split_last()?);
    if let Some(comment) = words.iter().position(|word| word.starts_with('#')) {
        return Some(format!(
            "contains a comment: move it outside the quotes{}",
            keep_only(&words[..comment])
        ));
    }
    let variable = first.strip_prefix("CRON_TZ=").or_else(|| first.strip_prefix("TZ="));
    let zone = variable.map(|zone| (zone, after_first));
    if let Some((zone, rest)) = zone.or_else(|| TimeZone::get(last).is_ok().then_some((*last, before_last))) {
        return Some(format!(
            "contains a time zone: set timezone = {zone:?} in the schedule instead{}",
            keep_only(rest)
        ));
    }
    if first.starts_with(['"', '\'']) || first.starts_with("cron(") {
        return Some("is enclosed in quotes or cron(...): remove them, and keep only the fields".to_owned());
    }
    // A sixth word is a day of the week, unless it is clearly a year or a path.
    let is_year = |word: &str| word.get(..4).and_then(number).is_some_and(|year| year >= 1970);
    let length = [6, 5, 1].into_iter().find(|length| {
        words
            .get(*length)
            .is_some_and(|next| *length != 5 || words.len() > 6 || is_year(next) || is_path(next))
            && is_valid(&words[..*length].join(" "))
    })?;
    let (kept, extra) = (keep_only(&words[..length]), &words[length..]);
    match extra {
        [year] if length > 1 && (*year == "*" || is_year(year)) => {
            Some(format!("ends with a year field, which schedules do not have: remove it{kept}"))
        }
        // These are probably parts of a list that contains spaces.
        [word, ..] if length > 1 && Field::DayOfWeek.accepts(word) => None,
        _ => Some(format!(
            "ends with {:?}, which is not a field: remove it{kept}. A schedule only enqueues a job, so give any \
             command to `outbox work`",
            extra.join(" ")
        )),
    }
}

fn is_path(word: &str) -> bool {
    word.starts_with(['/', '.']) && word.contains(char::is_alphabetic)
}

fn unknown_name(words: &[&str]) -> Option<String> {
    let (first, rest) = words.split_first()?;
    let name = first.to_lowercase();
    Some(match name.as_str() {
        "@reboot" => "is not a time: run `outbox enqueue` when your application starts instead".to_owned(),
        "@every" | "every" => interval(&rest.join(" ")),
        _ if name.starts_with("rate(") => interval(words.join(" ").split(['(', ')']).nth(1)?),
        _ if name.starts_with('@') => format!("is not a known name: use {NAMES}, or {}", five_fields()),
        _ if rest.is_empty() && is_valid(&format!("@{name}")) => format!("lacks an @: write \"@{name}\""),
        _ => return None,
    })
}

fn interval(length: &str) -> String {
    let seconds = humantime::parse_duration(length).map_or(0, |length| length.as_secs());
    let forms = [(1, 60, "", " * * * * *"), (60, 60, "", " * * * *"), (3600, 24, "0 ", " * * *")];
    let equivalent = forms.into_iter().find_map(|(unit, period, before, after)| {
        let step = seconds / unit;
        (seconds.is_multiple_of(unit) && step > 0 && step < period && period.is_multiple_of(step))
            .then(|| format!("write \"{before}*/{step}{after}\""))
    });
    let fix = equivalent.unwrap_or_else(|| format!("use {NAMES}, or {}", five_fields()));
    format!("is an interval, but a schedule fires at times on the clock: {fix}")
}

fn five_fields() -> String {
    let fields = Field::ALL.map(|field| format!("{} {}-{}", field.name(), field.first(), field.last()));
    format!("write five fields ({}) such as \"30 2 * * *\"", fields[1..].join(", "))
}

fn field_count(words: &[&str]) -> String {
    let count = if words.len() == 1 { "1 field".to_owned() } else { format!("{} fields", words.len()) };
    format!(
        "has {count}: {}, or six with leading seconds, or use {NAMES}. Put spaces only between fields",
        five_fields()
    )
}

fn invalid_item(fields: &Fields<'_>) -> Option<String> {
    let (field, item) = fields.items().find(|(field, item)| !field.accepts(item))?;
    let layout = if fields.has_seconds() { ". With six fields, the first is the second" } else { "" };
    Some(format!("has an invalid {field}: {}{layout}", item_problem(field, item)))
}

/// Returns the cause and the fix for an invalid list item.
fn item_problem(field: Field, item: &str) -> String {
    if item.is_empty() {
        return "a value is missing; put commas only between values, without spaces".to_owned();
    }
    let (base, size) = item.split_once('/').map_or((item, None), |(base, size)| (base, Some(size)));
    let problem = size
        .and_then(|size| step_problem(field, base, size))
        .or_else(|| modifier_problem(field, &item.to_uppercase()))
        .or_else(|| base.split('-').find_map(|value| value_problem(field, value)))
        .or_else(|| descending_range(field, base, size.and_then(number)));
    problem.unwrap_or_else(|| {
        let (first, third) = (field.label(field.first()), field.label(field.first() + 2));
        format!(
            "{item:?} is not a value, range or step; write *, a value such as {first}, a range such as \
             {first}-{third}, a step such as */2, or a list of these"
        )
    })
}

fn step_problem(field: Field, base: &str, size: &str) -> Option<String> {
    let ((unit, cycle), period) = (field.units(), field.period());
    match number(size) {
        None | Some(0) => {
            Some(format!("{size:?} is not a step; put a whole number from 1 to {period} after the /"))
        }
        Some(size) if size > period => Some(format!(
            "a step starts again every {cycle}, so it cannot be longer than {period} {unit}s; use a shorter step, \
             list the times, or use several schedules"
        )),
        Some(size) => base.is_empty().then(|| format!("the step has no start; write */{size}")),
    }
}

/// Explains a misuse of `L`, `W`, `#`, `?` or `+`.
fn modifier_problem(field: Field, item: &str) -> Option<String> {
    let has_letter = |letter| item.split(|other: char| !other.is_alphabetic()).any(|word| word == letter);
    let problem = match field {
        Field::DayOfMonth if item.starts_with("L-") => {
            "days cannot be counted back from the end of the month; write L for the last day, or a fixed day such as 28"
        }
        Field::DayOfMonth if ["L", "W", "LW"].into_iter().any(has_letter) => {
            "L and W cannot be part of a range or step; write L for the last day, LW for the last weekday, or a day \
             from 1W to 31W for the nearest weekday"
        }
        Field::DayOfWeek if item.contains('#') => {
            "# needs a day before it and a number from 1 to 5 after it; write MON#2 for the second Monday"
        }
        Field::DayOfWeek if has_letter("L") => {
            "L must follow one day; write 5L or FRIL for the last Friday of the month, or SAT for every Saturday"
        }
        Field::DayOfMonth | Field::DayOfWeek if item.contains('?') => {
            "? stands for every day; write it alone"
        }
        _ if item.contains('?') => {
            "? is valid only in the two day fields; write *, and remove any year field"
        }
        _ if item.contains('+') => "+ is valid only at the start of the day of week field; remove it",
        _ if has_letter("H") || item.contains('~') => {
            "hashed and random values are not supported; choose a value"
        }
        _ => return None,
    };
    Some(problem.to_owned())
}

fn value_problem(field: Field, text: &str) -> Option<String> {
    let (first, last) = (field.first(), field.last());
    let Some(value) = field.value(text) else { return name_problem(field, text) };
    let fix = match (field, value) {
        _ if (first..=last).contains(&value) => return None,
        (Field::Hour, 24) => "write 0 for midnight, or end a range at 23".to_owned(),
        (Field::DayOfMonth | Field::Month, 0) => {
            format!("write 1 for the first {0}, or * for every {0}", field.units().0)
        }
        _ => format!("use a value from {first} to {last}"),
    };
    Some(format!("{text} is out of range; {fix}"))
}

/// Explains a name that is too long or in the wrong field.
fn name_problem(field: Field, text: &str) -> Option<String> {
    let short = text.get(..3).filter(|_| text.chars().all(char::is_alphabetic))?.to_uppercase();
    let owner = Field::ALL.into_iter().find(|owner| owner.value(&short).is_some())?;
    Some(if owner == field {
        format!("{text:?} is not a name of three letters; write {short}")
    } else {
        format!("{text:?} belongs in the {} field; move it there", owner.name())
    })
}

fn descending_range(field: Field, range: &str, step: Option<u32>) -> Option<String> {
    let (start, end) = field.range(range).filter(|(start, end)| start > end)?;
    let (first, last) = (field.first(), field.first() + field.period() - 1);
    let parts = [start..=last, first..=end].into_iter().filter(|part| !part.is_empty());
    let fix = match step {
        Some(size) => field.list(parts.flatten().step_by(size as usize)),
        None => {
            let span = |(start, end)| match start == end {
                true => field.label(start),
                false => format!("{}-{}", field.label(start), field.label(end)),
            };
            parts.map(|part| span(part.into_inner())).collect::<Vec<_>>().join(",")
        }
    };
    Some(format!("the range {range} is not ascending; write {fix}"))
}
