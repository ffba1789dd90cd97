//! Workload options and summary statistics that the benchmarks share.

use clap::Args;

/// The size and shape of a benchmark's backlog.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Workload {
    /// Number of events to deliver.
    #[arg(long, default_value_t = 200_000)]
    pub(crate) rows: u32,
    /// Number of distinct ordering keys.
    #[arg(long, default_value_t = 5_000)]
    pub(crate) keys: u32,
    /// Payload size in bytes.
    #[arg(long, default_value_t = 500)]
    pub(crate) payload: u32,
    /// Maximum number of events per batch [default: each relay's own, and 500 for the baselines].
    #[arg(long)]
    pub(crate) batch: Option<u32>,
    /// Number of runs of each variant.
    #[arg(long, default_value_t = 5)]
    pub(crate) runs: u32,
}

impl Workload {
    pub(crate) fn baseline_batch(&self) -> u32 {
        self.batch.unwrap_or(500)
    }

    /// Returns the padding length that makes `{"n":…,"pad":"…"}` about `self.payload` bytes long.
    pub(crate) fn pad(&self) -> u32 {
        self.payload.saturating_sub(24).max(1)
    }
}

/// The median and range of a set of samples.
pub(crate) struct Summary {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Summary {
    /// Summarises `samples`, which must not be empty.
    pub(crate) fn of(mut samples: Vec<f64>) -> Self {
        assert!(!samples.is_empty(), "cannot summarise an empty list of samples");
        samples.sort_by(f64::total_cmp);
        let middle = samples.len() / 2;
        let median = if samples.len() % 2 == 1 {
            samples[middle]
        } else {
            f64::midpoint(samples[middle - 1], samples[middle])
        };
        Self { median, min: samples[0], max: samples[samples.len() - 1] }
    }
}

/// Returns a percentile by the nearest-rank method. For example, a `quantile` of 0.99 gives the p99.
pub(crate) fn percentile(sorted: &[f64], quantile: f64) -> f64 {
    let rank = (quantile * sorted.len() as f64).ceil() as usize;
    sorted[rank.clamp(1, sorted.len()) - 1]
}

#[test]
fn summaries_are_medians_and_ranks() {
    let summary = Summary::of(vec![3.0, 1.0, 2.0]);
    assert_eq!((summary.min, summary.median, summary.max), (1.0, 2.0, 3.0));
    assert_eq!(Summary::of(vec![1.0, 2.0]).median, 1.5);
    let samples: Vec<f64> = (1..=100).map(f64::from).collect();
    assert_eq!((percentile(&samples, 0.99), percentile(&samples, 0.5)), (99.0, 50.0));
}
