//! Generates `docs/reference/metrics.md`, taking each metric's labels from the code that records it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use expect_test::expect_file;
use metrics_exporter_prometheus::PrometheusBuilder;

use super::*;

#[path = "alerts_tests.rs"]
mod alerts;

const PAGE_HEADER: &str = "\
# Metrics reference

<!-- Generated from metrics.rs. To update, run: UPDATE_EXPECT=1 scripts/test reference -->

This page lists the Prometheus metrics that `outbox run` exports. To see their current values, run:

```bash
curl http://127.0.0.1:9464/metrics
```

[Monitoring](../monitoring.md#metrics) explains how to scrape and aggregate them.
The values of the `cause` label are the [outcomes of a failed delivery](../retries.md#outcomes).
The relay also exports the standard `process_*` metrics for CPU time, memory, threads and file descriptors.
If you set [`store.name`](../scaling.md#name-each-database), every metric also has the label `store`.

`outbox work --metrics ADDRESS` exports the metrics that apply to jobs. Job queues have `workers` as their `sink` label.
A nack has the `cause` `unclear`, or `message` if the job became a dead letter. Job queues record the two `outbox_job_*`
histograms instead of the other histograms, and do not count toward `outbox_held_total` or `outbox_lease_lost_total`.
Each process labels the first 100 job types of a queue by name, and any further types as `other`.

The gauges of a queue disappear within 15 seconds after the queue does. Queues that no relay or worker is configured for
are labelled by name up to a limit of 100 at a time, and of 1,000 different names until the process restarts. Any further
unconfigured queues are added up under the label `queue=\"(other)\"`.

| Name | Type | Labels | Meaning |
|---|---|---|---|
";

/// The type and label names of each recorded metric, by name.
#[derive(Default)]
struct Recorded(BTreeMap<String, (String, BTreeSet<String>)>);

impl Recorded {
    fn add<'a>(&mut self, name: &str, kind: &str, labels: impl Iterator<Item = &'a str>) {
        let shape = (kind.to_owned(), labels.map(str::to_owned).collect::<BTreeSet<_>>());
        let known = self.0.entry(name.to_owned()).or_insert_with(|| shape.clone());
        assert_eq!(*known, shape, "{name} is recorded with different types or labels");
    }

    /// Adds the metrics from text in the Prometheus exposition format.
    fn add_scrape(&mut self, scrape: &str) {
        for family in scrape.split("# TYPE ").skip(1) {
            let mut lines = family.lines();
            let (name, kind) = lines.next().unwrap().split_once(' ').unwrap();
            let pairs = lines.next().unwrap().split(['{', ',']).filter_map(|pair| pair.split_once('='));
            self.add(name, kind, pairs.map(|(label, _)| label).filter(|label| *label != "le"));
        }
    }

    /// Adds the metrics from macro calls in the source files under `directory`. The stores and the sweeper
    /// cannot run without a database, so this test finds their metrics in the source code instead.
    fn add_sources(&mut self, directory: &Path) {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                self.add_sources(&path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let source: String = fs::read_to_string(path).unwrap().split_whitespace().collect();
                for kind in ["counter", "gauge", "histogram"] {
                    for call in source.split(&format!("{kind}!(\"")).skip(1) {
                        let parts: Vec<&str> = call.split(';').next().unwrap().split('"').collect();
                        let labels = parts.windows(2).filter(|pair| pair[1].starts_with("=>"));
                        self.add(parts[0], kind, labels.map(|pair| pair[0]));
                    }
                }
            }
        }
    }
}

/// Calls every recording function of this crate, and returns what Prometheus would scrape.
fn scrape() -> String {
    let recorder = PrometheusBuilder::new().set_buckets(&[1.0]).unwrap().build_recorder();
    metrics::with_local_recorder(&recorder, || {
        describe();
        let queue = QueueMetrics::new("orders", "kafka");
        queue.claimed(Duration::ZERO, std::iter::once(time::Duration::ZERO));
        queue.sent(Duration::ZERO);
        queue.acked(time::Duration::ZERO);
        queue.settled(Duration::ZERO);
        sink_up("kafka", true);
        store_up(true);
        unserved("other", 1);
    });
    recorder.handle().render()
}

#[test]
fn the_metrics_reference_is_up_to_date() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut recorded = Recorded::default();
    recorded.add_scrape(&scrape());
    for entry in fs::read_dir(root.join("crates")).unwrap() {
        let sources = entry.unwrap().path().join("src");
        if sources.is_dir() && !sources.ends_with("outbox-relay/src") {
            recorded.add_sources(&sources);
        }
    }

    let mut page = PAGE_HEADER.to_owned();
    for &(declared, name, help) in METRICS {
        let (kind, labels) = recorded.0.remove(name).unwrap_or_else(|| panic!("{name} is never recorded"));
        assert_eq!(kind, format!("{declared:?}").to_lowercase(), "{name} is declared with the wrong type");
        let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
        page += &format!("| `{name}` | {kind} | {} | {help} |\n", labels.join(", "));
    }
    assert!(recorded.0.is_empty(), "add these metrics to METRICS: {:?}", recorded.0.keys());
    expect_file![root.join("docs/reference/metrics.md")].assert_eq(&page);
}
