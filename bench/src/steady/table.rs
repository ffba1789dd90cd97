//! Computes the figures of each run, and formats them as a Markdown table or as JSON.

use std::fmt::{self, Display, Formatter};

use serde::Serialize;

use super::usage::Usage;
use crate::report::format_value;
use crate::workload::{Summary, percentile};

const COLUMNS: [&str; 13] = [
    "Events/s",
    "Database µs",
    "Database %",
    "INSERT µs",
    "Process µs",
    "Process %",
    "Transactions",
    "WAL bytes",
    "p50 ms",
    "p99 ms",
    "Source µs",
    "Source %",
    "Source and INSERT µs",
];

/// One run's value for each of the [`COLUMNS`] that applies to it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Sample([Option<f64>; COLUMNS.len()]);

impl Sample {
    /// Computes the figures of a run. The delays are sorted, and the log reader has none.
    pub(super) fn new(usage: &Usage, events: u32, delays_ms: &[f64]) -> Self {
        let events = f64::from(events);
        let micros_per_event = |seconds: Option<f64>| divide(seconds? * 1e6, events);
        let percent_of_core = |seconds: Option<f64>| divide(seconds? * 100.0, usage.elapsed);
        let delay = |quantile| (!delays_ms.is_empty()).then(|| percentile(delays_ms, quantile));
        // With a source, the store's counters would cover only a part of the writes.
        let has_write_counters = usage.source_cpu.is_none();
        Self([
            divide(events, usage.elapsed),
            micros_per_event(usage.database_cpu),
            percent_of_core(usage.database_cpu),
            micros_per_event(usage.insert_cpu),
            micros_per_event(usage.process_cpu),
            percent_of_core(usage.process_cpu),
            // The application commits one transaction per event.
            divide(usage.transactions - events, events).filter(|_| has_write_counters),
            divide(usage.wal_bytes, events).filter(|_| has_write_counters),
            delay(0.5),
            delay(0.99),
            micros_per_event(usage.source_cpu),
            percent_of_core(usage.source_cpu),
            micros_per_event(usage.source_cpu.zip(usage.insert_cpu).map(|(source, insert)| source + insert)),
        ])
    }

    pub(super) fn ratio_to(&self, other: &Self) -> Self {
        Self(std::array::from_fn(|column| divide(self.0[column]?, other.0[column]?)))
    }
}

fn divide(dividend: f64, divisor: f64) -> Option<f64> {
    (divisor > 0.0).then(|| dividend / divisor)
}

impl Display for Sample {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let figures = COLUMNS
            .iter()
            .zip(self.0)
            .filter_map(|(name, value)| Some(format!("{name} {}", format_value(value?))));
        f.write_str(&figures.collect::<Vec<_>>().join(", "))
    }
}

/// The results of the `steady` benchmark.
#[derive(Debug, Serialize)]
pub(crate) struct Table {
    title: String,
    columns: &'static [&'static str],
    lines: Vec<Line>,
}

#[derive(Debug, Serialize)]
struct Line {
    row: String,
    program: String,
    runs: Vec<Sample>,
}

impl Table {
    pub(super) fn new(title: String) -> Self {
        Self { title, columns: &COLUMNS, lines: Vec::new() }
    }

    pub(super) fn push(&mut self, row: &str, program: &str, runs: Vec<Sample>) {
        self.lines.push(Line { row: row.to_owned(), program: program.to_owned(), runs });
    }
}

impl Line {
    fn values(&self, column: usize) -> Vec<f64> {
        self.runs.iter().filter_map(|run| run.0[column]).collect()
    }

    fn cell(&self, column: usize) -> String {
        let values = self.values(column);
        if values.is_empty() {
            return String::new();
        }
        let Summary { median, min, max } = Summary::of(values);
        let [median, min, max] = [median, min, max].map(format_value);
        if min == max { median } else { format!("{median} ({min} to {max})") }
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let has_values = |column: &usize| self.lines.iter().any(|line| !line.values(*column).is_empty());
        let columns: Vec<_> = (0..COLUMNS.len()).filter(has_values).collect();
        let headings: Vec<_> = columns.iter().map(|&column| COLUMNS[column]).collect();
        writeln!(f, "**{}**\n", self.title)?;
        writeln!(
            f,
            "| Row | Program | {} |\n|---|---|{}",
            headings.join(" | "),
            "---:|".repeat(columns.len())
        )?;
        for line in &self.lines {
            let cells: Vec<_> = columns.iter().map(|&column| line.cell(column)).collect();
            writeln!(f, "| {} | {} | {} |", line.row, line.program, cells.join(" | "))?;
        }
        Ok(())
    }
}
