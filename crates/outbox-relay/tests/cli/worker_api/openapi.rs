//! Validates requests and responses against `docs/openapi.json`.
//!
//! The validator is stricter than JSON Schema: it rejects undocumented fields, and it panics on a keyword that
//! it does not implement.

use std::sync::LazyLock;

use serde_json::Value;

pub(super) static DOCUMENT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("../../../../../docs/openapi.json")).unwrap());

/// Returns the operation for a request such as `POST /v1/jobs/ack`, if it is documented.
pub(super) fn operation(request: &str) -> Option<&'static Value> {
    let (method, path) = request.split_once(' ')?;
    let path = if path.ends_with("/claim") { "/v1/queues/{queue}/claim" } else { path };
    DOCUMENT["paths"][path].get(method.to_lowercase())
}

/// Follows a `$ref`, if there is one.
pub(super) fn resolve(node: &Value) -> &Value {
    node["$ref"].as_str().map_or(node, |target| DOCUMENT.pointer(&target[1..]).expect(target))
}

/// Validates `body` against the description of a request body or a response.
pub(super) fn check(description: &Value, body: &Value) -> Result<(), String> {
    validate(&description["content"]["application/json"]["schema"], body)
}

fn validate(schema: &Value, value: &Value) -> Result<(), String> {
    let schema = resolve(schema);
    for (keyword, rule) in schema.as_object().ok_or_else(|| format!("{value} is not documented"))? {
        let mut options = rule.as_array().map_or(std::slice::from_ref(rule), Vec::as_slice).iter();
        let size = match value {
            Value::String(text) => Some(text.chars().count() as f64),
            Value::Array(items) => Some(items.len() as f64),
            other => other.as_f64(),
        };
        let is_valid = match keyword.as_str() {
            "type" => options.any(|name| has_type(value, name)),
            "enum" => options.any(|option| option == value),
            "required" => options.all(|name| value.get(name.as_str().unwrap()).is_some()),
            "minimum" | "minLength" => size.is_none() || size >= rule.as_f64(),
            "maximum" | "maxLength" | "maxItems" => size <= rule.as_f64(),
            "items" => {
                value.as_array().into_iter().flatten().try_for_each(|item| validate(rule, item))?;
                true
            }
            "properties" | "additionalProperties" => {
                for (name, field) in value.as_object().into_iter().flatten() {
                    let schema = schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]);
                    validate(schema, field).map_err(|error| format!("{name}: {error}"))?;
                }
                true
            }
            "description" | "default" | "format" | "contentEncoding" => true,
            other => panic!("the validator does not implement {other:?}"),
        };
        if !is_valid {
            return Err(format!("{value} violates {keyword} = {rule}"));
        }
    }
    Ok(())
}

fn has_type(value: &Value, name: &Value) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || (name == "integer" && !number.is_f64()),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}
