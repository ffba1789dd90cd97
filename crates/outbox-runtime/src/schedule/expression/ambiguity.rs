//! Finds valid cron expressions that other cron programs read differently, or that do not mean what they seem to.
//!
//! Each description offers an unambiguous spelling that fires at the same times.

use croner::Cron;

use super::field::{Field, Fields, Step, StepBase, number};

/// The shortest step in the day of month that is usually meant as an interval, such as "every two weeks".
const MIN_INTERVAL_DAYS: u32 = 14;

/// Describes the ambiguities of a valid expression, in phrases that follow the expression.
pub(super) fn find(fields: &Fields<'_>, cron: &Cron) -> Vec<String> {
    let steps = fields.items().filter_map(|(field, item)| misleading_step(field, item, field.step(item)?));
    let others = [either_day(fields, cron), numbered_weekday(fields), wildcard_before_step(fields)];
    steps.chain(others.into_iter().flatten()).collect()
}

fn misleading_step(field: Field, item: &str, step: Step) -> Option<String> {
    let ((unit, cycle), period, size) = (field.units(), field.period(), step.size);
    let values = field.list(step.values());
    let is_long = if field == Field::DayOfMonth { size >= MIN_INTERVAL_DAYS } else { size * 2 > period };
    // A step such as `*/7` minutes is uneven too, but only its last interval is short.
    let is_uneven = step.values().count() == 1 || (step.base != StepBase::Range && is_long);
    if is_uneven && size != period && size > 1 {
        let alternative = match field {
            Field::Second | Field::Minute | Field::Hour => "use several schedules",
            Field::DayOfMonth | Field::Month | Field::DayOfWeek => {
                "fire more often and let the job skip the dates that it does not need"
            }
        };
        return Some(format!(
            "does not fire every {size} {unit}s: a step starts again every {cycle}, so {item} in the {field} \
             selects only {values}. Write {values} if you mean that. Otherwise, {alternative}"
        ));
    }
    let reaches_sunday = step.start > 0 && step.values().count() > 1 && step.values().last() == Some(7);
    (field == Field::DayOfWeek && step.base == StepBase::Value && reaches_sunday).then(|| {
        format!(
            "fires on {values}, because the {field} ends with 7, which is Sunday. Some cron programs end {item} on \
             Saturday. Write {values}, or leave SUN out of that list"
        )
    })
}

/// If both day fields are restricted, a date needs to match only one of them.
fn either_day(fields: &Fields<'_>, cron: &Cron) -> Option<String> {
    let pattern = &cron.pattern;
    if pattern.is_dom_wildcard() || pattern.is_dow_wildcard() || pattern.matches_dom_and_dow() {
        return None;
    }
    let (days, weekdays) = (fields.get(Field::DayOfMonth), fields.get(Field::DayOfWeek));
    let both = format!("To require both, write {:?}", fields.with(Field::DayOfWeek, &format!("+{weekdays}")));
    let either = format!("fires on the days of the month {days} and also on the days of the week {weekdays}");
    let is_complete = |field: Field, values: Vec<u16>| values.len() == field.period() as usize;
    if is_complete(Field::DayOfMonth, pattern.days.values())
        || is_complete(Field::DayOfWeek, pattern.days_of_week.values())
    {
        return Some(format!(
            "{either}, which is every day. {both}. To fire every day, write * in both day fields"
        ));
    }
    // A range such as 1-7 is usually meant to select one occurrence of a weekday.
    let one_week = Field::DayOfMonth.range(days).map(|(start, end)| start..=end);
    let one_week = one_week.filter(|week| week.clone().count() == 7);
    if days.starts_with('*') || weekdays.starts_with('*') {
        let days = one_week.map_or_else(|| days.replace('*', "1-31"), |week| Field::DayOfMonth.list(week));
        return Some(format!(
            "{either}. Debian's cron requires both, because a day field starts with *. {both}. To keep these days, \
             write {days} and {} in the day fields",
            weekdays.replace('*', "0-6")
        ));
    }
    let listed = Field::DayOfMonth.list(one_week?);
    Some(format!("{either}. {both}. To keep these days, write {listed} instead of {days}"))
}

/// Seconds and a `?` suggest that the expression was written for Quartz, which numbers the days from Sunday as 1.
fn numbered_weekday(fields: &Fields<'_>) -> Option<String> {
    if !fields.has_seconds() || fields.get(Field::DayOfMonth) != "?" {
        return None;
    }
    let field = Field::DayOfWeek;
    let day = number(fields.get(field).split(|other: char| !other.is_ascii_digit()).next()?)?;
    let (here, quartz) = (field.label(day), field.label(day.checked_sub(1)?));
    Some(format!(
        "fires on {here} for the {day} in its {field}, but Quartz reads {day} as {quartz}. Write the days as names, \
         such as {here} or {quartz}"
    ))
}

/// `* */2 * * *` is usually meant as "every two hours".
fn wildcard_before_step(fields: &Fields<'_>) -> Option<String> {
    [(Field::Second, Field::Minute), (Field::Minute, Field::Hour)].into_iter().find_map(|(field, next)| {
        let step = next.step(fields.get(next)).filter(|step| step.size > 1 && fields.get(field) == "*")?;
        let ((unit, cycle), size) = (field.units(), step.size);
        Some(format!(
            "fires every {unit} of each selected {cycle}, because its {field} is *. To fire once every {size} \
             {cycle}s, write {:?}. To keep these times, write 0-59 instead of that *",
            fields.with(field, "0")
        ))
    })
}
