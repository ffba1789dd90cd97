//! Formats the results of all workloads as a Markdown table or as JSON.

use std::fmt::{self, Display, Formatter};

use serde::Serialize;

use super::outcome::Outcome;

/// The results of the `traffic` benchmark, with one row per workload.
#[derive(Debug, Serialize)]
pub(crate) struct Table {
    title: String,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    workload: String,
    #[serde(flatten)]
    outcome: Outcome,
}

impl Table {
    pub(super) fn new(title: String) -> Self {
        Self { title, rows: Vec::new() }
    }

    pub(super) fn push(&mut self, workload: String, outcome: Outcome) {
        self.rows.push(Row { workload, outcome });
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "**{}**\n", self.title)?;
        writeln!(
            f,
            "| Workload | p50 (ms) | p95 (ms) | Ideal p50 | Ideal p95 | Sink alone p95 | Limit | Duplicates \
             | Lost | Out of order | Overdue | Result |\n|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|---|"
        )?;
        for Row { workload, outcome } in &self.rows {
            let Outcome {
                wait,
                ideal_wait,
                sink_alone_wait,
                limit_ms,
                duplicates,
                lost,
                out_of_order,
                overdue,
                passed,
            } = outcome;
            write!(f, "| {workload} ")?;
            for time in [wait.p50_ms, wait.p95_ms, ideal_wait.p50_ms, ideal_wait.p95_ms] {
                write!(f, "| {time:.0} ")?;
            }
            let sink_alone = sink_alone_wait.map(|wait| format!("{:.0}", wait.p95_ms)).unwrap_or_default();
            write!(f, "| {sink_alone} | {limit_ms:.0} ")?;
            let result = if *passed { "pass" } else { "FAIL" };
            writeln!(f, "| {duplicates} | {lost} | {out_of_order} | {overdue} | {result} |")?;
        }
        Ok(())
    }
}
