//! Reads OpenTelemetry's environment variables.

pub(crate) struct Variable {
    pub(crate) name: String,
    #[cfg_attr(not(feature = "otlp"), expect(dead_code, reason = "only the exporter uses the values"))]
    pub(crate) value: String,
}

/// Returns a variable unless it is empty, which OpenTelemetry treats as unset.
pub(crate) fn variable(name: &str) -> Option<Variable> {
    let value = std::env::var(name).ok()?.trim().to_owned();
    (!value.is_empty()).then(|| Variable { name: name.to_owned(), value })
}

/// Returns the names of an exporter setting. The one for traces overrides the one for all signals.
pub(crate) fn exporter_names(setting: &str) -> [String; 2] {
    [format!("OTEL_EXPORTER_OTLP_TRACES_{setting}"), format!("OTEL_EXPORTER_OTLP_{setting}")]
}

pub(crate) fn exporter_variable(setting: &str) -> Option<Variable> {
    exporter_names(setting).iter().find_map(|name| variable(name))
}

/// Returns a message for a relay whose export is off, if the environment names a collector.
#[must_use]
pub fn unused_endpoint_notice() -> Option<String> {
    let name = exporter_variable("ENDPOINT").filter(|_| cfg!(feature = "otlp"))?.name;
    Some(format!(
        "{name} is set, but tracing.endpoint is \"off\"; set it to \"env\" to export spans to that collector"
    ))
}
