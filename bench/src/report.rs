//! Formats benchmark results as a Markdown table or as JSON.

use std::fmt::{self, Display, Formatter};

use serde::Serialize;

use crate::workload::Summary;

/// The results of one benchmark.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    /// Describes the workload and the database engine.
    title: String,
    lines: Vec<Line>,
}

/// One measurement: its value in each run, and the median and range of those values.
#[derive(Debug, Serialize)]
struct Line {
    name: String,
    unit: &'static str,
    runs: Vec<f64>,
    median: f64,
    lowest: f64,
    highest: f64,
}

impl Report {
    pub(crate) fn new(title: String) -> Self {
        Self { title, lines: Vec::new() }
    }

    /// Adds a measurement with one value per run. Does nothing if `runs` is empty.
    pub(crate) fn line(&mut self, name: impl Into<String>, unit: &'static str, runs: Vec<f64>) {
        if !runs.is_empty() {
            let Summary { median, min, max } = Summary::of(runs.clone());
            self.lines.push(Line { name: name.into(), unit, runs, median, lowest: min, highest: max });
        }
    }

    /// Adds the ratio of two measurements. The ratio is computed per run, so that drift in the machine's
    /// speed affects both values equally.
    pub(crate) fn ratio(&mut self, name: impl Into<String>, of: &[f64], to: &[f64]) {
        self.line(name, "ratio", of.iter().zip(to).map(|(of, to)| of / to).collect());
    }
}

/// Formats a value, using fewer decimal places for larger values. Only about three significant digits are
/// repeatable between runs.
pub(crate) fn format_value(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "**{}**\n", self.title)?;
        writeln!(f, "| Measurement | Median | Min | Max | Unit |\n|---|---:|---:|---:|---|")?;
        for line in &self.lines {
            let [median, lowest, highest] = [line.median, line.lowest, line.highest].map(format_value);
            writeln!(f, "| {} | {median} | {lowest} | {highest} | {} |", line.name, line.unit)?;
        }
        Ok(())
    }
}

#[test]
fn a_report_has_medians_and_ratios_run_by_run() {
    let mut report = Report::new("two variants".to_owned());
    let (fast, slow) = (vec![20.0, 30.0, 10.0], vec![10.0, 10.0, 10.0]);
    report.ratio("fast / slow", &fast, &slow);
    report.line("fast", "events/s", fast);
    report.line("nothing", "ms", Vec::new());
    let text = report.to_string();
    assert!(text.contains("| fast / slow | 2.00 | 1.00 | 3.00 | ratio |"), "{text}");
    assert!(text.contains("| fast | 20.0 | 10.0 | 30.0 | events/s |") && !text.contains("nothing"), "{text}");
}
