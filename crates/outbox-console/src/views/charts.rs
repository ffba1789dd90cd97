//! Renders small step charts as inline SVG.

use std::fmt::Write as _;

use outbox_admin::format::number;

/// Returns the SVG path of the area between the values and a baseline. `sign` is 1 to draw above the baseline
/// and -1 to draw below it.
fn steps(values: &[f64], top: f64, base: f64, sign: f64, height: f64) -> String {
    let mut path = format!("M0 {base}");
    let mut last = None;
    for (minute, value) in values.iter().enumerate() {
        let y = ((base - sign * (value / top).min(1.0) * height) * 10.0).round() / 10.0;
        if last != Some(y) {
            if minute > 0 {
                let _ = write!(path, "H{minute}");
            }
            let _ = write!(path, "V{y}");
            last = Some(y);
        }
    }
    let _ = write!(path, "H{}V{base}Z", values.len());
    path
}

#[allow(clippy::cast_precision_loss, reason = "charts do not need exact values")]
fn floats(values: &[u64]) -> Vec<f64> {
    values.iter().map(|value| *value as f64).collect()
}

/// Renders enqueued events above the axis and finished events below it. `finished` is the word for the latter.
pub(crate) fn throughput(into: &[u64], out: &[u64], finished: &'static str) -> String {
    let (above, below) = (floats(into), floats(out));
    let top = above.iter().fold(8.0_f64, |top, value| top.max(*value)) * 1.25;
    format!(
        "<svg class=\"tide\" viewBox=\"0 0 60 40\" preserveAspectRatio=\"none\" role=\"img\" aria-label=\"Last hour: {} enqueued, {} {finished}\">\
         <path class=\"z\" d=\"M0 19.5H60V20.5H0Z\"/><path class=\"i\" d=\"{}\"/><path class=\"o\" d=\"{}\"/></svg>",
        number(into.iter().sum()),
        number(out.iter().sum()),
        steps(&above, top, 19.5, 1.0, 18.0),
        steps(&below, top, 20.5, -1.0, 18.0)
    )
}

/// Renders a sparkline. `label` and `class` are not escaped, so they must never contain user input.
pub(crate) fn spark(values: &[u64], floor: f64, label: &'static str, class: &'static str) -> String {
    let values = floats(values);
    let top = values.iter().fold(floor, |top, value| top.max(*value));
    format!(
        "<svg class=\"spark {class}\" viewBox=\"0 0 {0} 18\" preserveAspectRatio=\"none\" role=\"img\" aria-label=\"{label}\">\
         <path class=\"z\" d=\"M0 17H{0}V18H0Z\"/><path d=\"{1}\"/></svg>",
        values.len(),
        steps(&values, top, 17.0, 1.0, 16.0)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_drawn_where_a_value_changes() {
        assert_eq!(steps(&[0.0, 5.0, 5.0, 10.0], 10.0, 17.0, 1.0, 16.0), "M0 17V17H1V9H3V1H4V17Z");
        assert_eq!(
            steps(&[20.0], 10.0, 17.0, 1.0, 16.0),
            "M0 17V1H1V17Z",
            "values above the maximum are clipped"
        );
    }
}
