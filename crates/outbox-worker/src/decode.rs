//! Decodes a job's payload, with errors that do not reveal its values.

use outbox_store::Payload;
use serde::de::DeserializeOwned;

/// Decodes a JSON payload. A missing payload suits both a unit struct and a struct without required fields.
pub(crate) fn decode<T: DeserializeOwned>(payload: &Payload) -> Result<T, String> {
    let decoded = match payload.bytes() {
        Some(json) => serde_json::from_slice(json).map_err(|error| describe(&error)),
        None => serde_json::from_str("null")
            .or_else(|_| serde_json::from_str("{}"))
            .map_err(|_| "the job has no payload".to_owned()),
    };
    decoded
        .map_err(|problem| format!("cannot decode the payload as {}: {problem}", std::any::type_name::<T>()))
}

/// Keeps only those parts of serde's message that are known to come from the Rust type.
fn describe(error: &serde_json::Error) -> String {
    let message = error.to_string();
    if !error.is_data() {
        return format!("invalid JSON: {message}");
    }
    if message.starts_with("missing field `") || message.starts_with("duplicate field `") {
        return message;
    }
    // These messages have the form "PROBLEM VALUE, expected TYPE at POSITION", unless the type is empty.
    let problems = ["invalid type", "invalid value", "invalid length", "unknown variant", "unknown field"];
    let problem = problems.into_iter().find(|problem| message.starts_with(problem));
    match (problem, message.rsplit_once(", expected ")) {
        (Some(problem), Some((_, expected))) if !expected.contains("`, there are no ") => {
            format!("{problem}, expected {expected}")
        }
        _ => format!(
            "{} at line {} column {}",
            problem.unwrap_or("invalid value"),
            error.line(),
            error.column()
        ),
    }
}
