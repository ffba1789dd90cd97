//! Splits a cron expression into its fields, and defines the values that each field takes.

use std::fmt;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};

const MONTHS: [&str; 12] =
    ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/// Parses a name such as `@daily`, or fields in which every step follows `*` or a range.
pub(super) fn parse_standard(text: &str) -> Option<Cron> {
    // With the default rule, "30 2,14 * * *" would fire twice in a repeated hour.
    let parser = CronParser::builder().year(Year::Disallowed).fixed_time_rule(FixedTimeRule::NoWildcard);
    parser.build().parse(text).ok()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    Second,
    Minute,
    Hour,
    DayOfMonth,
    Month,
    DayOfWeek,
}

impl Field {
    pub(super) const ALL: [Self; 6] =
        [Self::Second, Self::Minute, Self::Hour, Self::DayOfMonth, Self::Month, Self::DayOfWeek];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Second => "second",
            Self::Minute => "minute",
            Self::Hour => "hour",
            Self::DayOfMonth => "day of month",
            Self::Month => "month",
            Self::DayOfWeek => "day of week",
        }
    }

    /// Returns the unit of one value, and the unit after which the values start again.
    pub(super) fn units(self) -> (&'static str, &'static str) {
        match self {
            Self::Second => ("second", "minute"),
            Self::Minute => ("minute", "hour"),
            Self::Hour => ("hour", "day"),
            Self::DayOfMonth => ("day", "month"),
            Self::Month => ("month", "year"),
            Self::DayOfWeek => ("day", "week"),
        }
    }

    pub(super) fn first(self) -> u32 {
        matches!(self, Self::DayOfMonth | Self::Month).into()
    }

    pub(super) fn last(self) -> u32 {
        match self {
            Self::Second | Self::Minute => 59,
            Self::Hour => 23,
            Self::DayOfMonth => 31,
            Self::Month => 12,
            Self::DayOfWeek => 7,
        }
    }

    /// Returns the number of different values. Sunday is both 0 and 7.
    pub(super) fn period(self) -> u32 {
        if self == Self::DayOfWeek { 7 } else { self.last() - self.first() + 1 }
    }

    pub(super) fn is_time(self) -> bool {
        matches!(self, Self::Second | Self::Minute | Self::Hour)
    }

    fn names(self) -> &'static [&'static str] {
        match self {
            Self::Month => &MONTHS,
            Self::DayOfWeek => &WEEKDAYS,
            Self::Second | Self::Minute | Self::Hour | Self::DayOfMonth => &[],
        }
    }

    /// Reads a name or a number, which may be out of range.
    pub(super) fn value(self, text: &str) -> Option<u32> {
        let named = self.names().iter().zip(self.first()..).find(|(name, _)| name.eq_ignore_ascii_case(text));
        named.map(|(_, value)| value).or_else(|| number(text))
    }

    /// Returns the name of a value in the field's range, or its number if it has no name.
    pub(super) fn label(self, value: u32) -> String {
        let name = self.names().get(((value - self.first()) % self.period()) as usize);
        name.map_or_else(|| value.to_string(), |name| (*name).to_owned())
    }

    /// Writes values as a list, such as `MON,WED`.
    pub(super) fn list(self, values: impl IntoIterator<Item = u32>) -> String {
        values.into_iter().map(|value| self.label(value)).collect::<Vec<_>>().join(",")
    }

    /// Reads a range such as `MON-FRI`, which may be descending or out of range.
    pub(super) fn range(self, text: &str) -> Option<(u32, u32)> {
        let (start, end) = text.split_once('-')?;
        match (self.value(start)?, self.value(end)?) {
            (start @ 1.., 0) if end.eq_ignore_ascii_case("SUN") => Some((start, self.last())),
            range => Some(range),
        }
    }

    /// Reads a list item that has a step.
    pub(super) fn step(self, item: &str) -> Option<Step> {
        let (base, size) = item.split_once('/')?;
        let (base, (start, end)) = match (base, self.value(base)) {
            ("*" | "?", _) => (StepBase::Wildcard, (self.first(), self.last())),
            (_, Some(start)) => (StepBase::Value, (start, self.last())),
            (range, None) => (StepBase::Range, self.range(range)?),
        };
        Some(Step { base, start, end, size: number(size)? })
    }

    /// Returns whether an item is valid as part of a list in this field.
    pub(super) fn accepts(self, item: &str) -> bool {
        let list = format!("{},{item}", self.first());
        Fields(Self::ALL.map(|field| (field, if field == self { &*list } else { "*" })).into())
            .parse()
            .is_some()
    }

    /// Rewrites `5/15` as `5-59/15`. Returns `None` for a step that is longer than a time field, such as `*/90`.
    /// The other fields accept such steps, which select only their first value.
    fn standard_item(self, item: &str) -> Option<String> {
        match self.step(item) {
            Some(step) if self.is_time() && step.size > self.period() => None,
            // Only a wildcard makes `0/1` fire in both passes of a repeated hour.
            Some(Step { base: StepBase::Value, start: 0, size, .. }) if self.is_time() => {
                Some(format!("*/{size}"))
            }
            Some(Step { base: StepBase::Value, start, end, size }) => Some(format!("{start}-{end}/{size}")),
            _ => Some(item.to_owned()),
        }
    }
}

/// Names the field and its range, as in "hour field (0-23)".
impl fmt::Display for Field {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} field ({}-{}", self.name(), self.first(), self.last())?;
        match self.names() {
            [first, .., last] => write!(formatter, " or {first}-{last})"),
            _ => write!(formatter, ")"),
        }
    }
}

/// Reads digits. A number that is too large for the type is still a number, and is out of every range.
pub(super) fn number(text: &str) -> Option<u32> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(u32::MAX))
}

/// What comes before the slash of a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StepBase {
    Wildcard,
    Value,
    Range,
}

/// A list item such as `*/15`, `5/15` or `5-50/15`.
#[derive(Clone, Copy)]
pub(super) struct Step {
    pub(super) base: StepBase,
    pub(super) start: u32,
    pub(super) end: u32,
    pub(super) size: u32,
}

impl Step {
    /// Returns the values of a valid step.
    pub(super) fn values(self) -> impl Iterator<Item = u32> {
        (self.start..=self.end).step_by(self.size as usize)
    }
}

/// The five or six fields of an expression, as they were written.
pub(super) struct Fields<'a>(Vec<(Field, &'a str)>);

impl<'a> Fields<'a> {
    pub(super) fn split(text: &'a str) -> Option<Self> {
        let words: Vec<_> = text.split_whitespace().collect();
        let omitted = Field::ALL.len().checked_sub(words.len()).filter(|omitted| *omitted <= 1)?;
        Some(Self(Field::ALL.into_iter().skip(omitted).zip(words).collect()))
    }

    pub(super) fn parse(&self) -> Option<Cron> {
        let standard = |&(field, text): &(Field, &str)| {
            let (prefix, list) = split_prefix(field, text);
            let items: Option<Vec<_>> = list.split(',').map(|item| field.standard_item(item)).collect();
            Some(format!("{prefix}{}", items?.join(",")))
        };
        parse_standard(&self.0.iter().map(standard).collect::<Option<Vec<_>>>()?.join(" "))
    }

    /// Returns the text of a field, which is empty for omitted seconds.
    pub(super) fn get(&self, field: Field) -> &'a str {
        self.0.iter().find(|(other, _)| *other == field).map_or("", |(_, text)| text)
    }

    pub(super) fn has_seconds(&self) -> bool {
        self.0.len() == Field::ALL.len()
    }

    /// Returns the list items of all fields.
    pub(super) fn items(&self) -> impl Iterator<Item = (Field, &'a str)> {
        self.0
            .iter()
            .flat_map(|&(field, text)| split_prefix(field, text).1.split(',').map(move |item| (field, item)))
    }

    /// Returns the expression with one field replaced.
    pub(super) fn with(&self, field: Field, replacement: &str) -> String {
        let words = self.0.iter().map(|&(other, text)| if other == field { replacement } else { text });
        words.collect::<Vec<_>>().join(" ")
    }
}

/// Separates a field's list from the `+` that makes both day fields apply.
fn split_prefix(field: Field, text: &str) -> (&str, &str) {
    text.split_at((field == Field::DayOfWeek && text.starts_with('+')).into())
}
