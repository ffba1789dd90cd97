//! Generates `docs/reference/alerts.md` from the alert rules and their `##` comments.

use std::fs;
use std::path::Path;

use expect_test::expect_file;

const PAGE_HEADER: &str = "\
# Alerts

<!-- Generated from rules.yaml. To update, run: UPDATE_EXPECT=1 scripts/test reference -->

This page lists the Prometheus alerts in [`rules.yaml`](../../deploy/prometheus/rules.yaml), and explains how to respond
to each. [Monitoring](../monitoring.md#alerts) shows how to install them. The `description` of most alerts suggests a
command to run, such as:

```bash
outbox why orders
```
";

/// Renders one alert, given the text of its rule after `- alert: `.
fn section(rule: &str) -> String {
    let name = rule.lines().next().unwrap();
    let severity = rule
        .lines()
        .find_map(|line| line.trim().strip_prefix("labels: { severity: ")?.strip_suffix(" }"))
        .unwrap_or_else(|| panic!("{name} needs a line such as `labels: {{ severity: page }}`"));
    let lines: Vec<&str> =
        rule.lines().filter_map(|line| line.trim().strip_prefix("##")).map(str::trim).collect();
    let comment = lines.join("\n");
    let Some((condition, response)) = comment.split_once("\n\n") else {
        panic!("{name} needs a `##` comment with two paragraphs: when it fires, and how to respond");
    };
    format!("\n## `{name}`\n\n**Severity: {severity}.** {condition}\n\n{response}\n")
}

#[test]
fn the_alerts_reference_is_up_to_date() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let rules = fs::read_to_string(root.join("deploy/prometheus/rules.yaml")).unwrap();
    let sections: String = rules.split("- alert: ").skip(1).map(section).collect();
    assert!(!sections.is_empty(), "found no alerts");
    expect_file![root.join("docs/reference/alerts.md")].assert_eq(&format!("{PAGE_HEADER}{sections}"));
}
