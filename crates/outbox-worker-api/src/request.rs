//! Converts request bodies to claims and reports. Keep the limits in step with `docs/openapi.json`.

use std::net::IpAddr;
use std::time::Duration;

use outbox_runtime::jobs::dispatch::ClaimRequest;
use outbox_store::jobs::{JobReport, JobToken};
use outbox_store::{JobPolicy, RetryPolicy};
use serde_json::Value;

use crate::error::ApiError;
use crate::fields::Fields;

const MAX_JOBS_PER_CLAIM: u8 = 250;
const MAX_WAIT: Duration = Duration::from_secs(60);
const MAX_WORKER_NAME_BYTES: usize = 128;
const MAX_REPORTS: usize = 1000;

/// Reads the fields that an item of `jobs` has in addition to its token.
pub(crate) type ReportParser = fn(&mut Fields) -> Result<JobReport, ApiError>;

/// The tokens as the client wrote them, and the reports in the same order.
type Reports = (Vec<String>, Vec<(JobToken, JobReport)>);

pub(crate) fn claim(body: &[u8], peer: IpAddr) -> Result<ClaimRequest, ApiError> {
    let mut fields = Fields::of_body(body)?;
    let mut request = claim_fields(&mut fields, peer)?;
    request.wait = fields.seconds("wait_seconds", Duration::ZERO..=MAX_WAIT)?.unwrap_or_default();
    fields.finish()?;
    Ok(request)
}

/// Returns the acks, and the queue and request of their `claim` if they have one.
pub(crate) fn acks(body: &[u8], peer: IpAddr) -> Result<(Reports, Option<(String, ClaimRequest)>), ApiError> {
    let mut fields = Fields::of_body(body)?;
    let claim = fields.claim()?;
    let acks = items(fields, ack)?;
    let Some(mut fields) = claim else { return Ok((acks, None)) };
    let queue = fields.required("queue", "the name of a queue", string)?;
    let request = claim_fields(&mut fields, peer)?;
    if request.max > acks.0.len() {
        let problem =
            "must not exceed the number of items in jobs: send a separate claim for other free slots";
        return Err(fields.error("max", problem));
    }
    fields.finish()?;
    Ok((acks, Some((queue, request))))
}

/// Reads the fields that a claim shares with the `claim` of an ack.
fn claim_fields(fields: &mut Fields, peer: IpAddr) -> Result<ClaimRequest, ApiError> {
    let max =
        fields.optional("max", format_args!("a whole number from 1 to {MAX_JOBS_PER_CLAIM}"), |max| {
            max.as_f64().filter(|max| max.fract() == 0.0 && (1.0..=MAX_JOBS_PER_CLAIM.into()).contains(max))
        })?;
    let worker = fields.optional(
        "worker",
        format_args!("a string of 1 to {MAX_WORKER_NAME_BYTES} bytes without control characters"),
        |name| string(name).filter(|name| is_worker_name(name)),
    )?;
    let worker = worker.unwrap_or_else(|| peer.to_canonical().to_string());
    let mut request = ClaimRequest::new(worker.into(), max.map_or(1, |max| max as usize));
    request.lease = fields.seconds("lease_seconds", JobPolicy::LEASE_RANGE)?;
    Ok(request)
}

pub(crate) fn reports(body: &[u8], parser: ReportParser) -> Result<Reports, ApiError> {
    items(Fields::of_body(body)?, parser)
}

/// Parses all items, so that nothing is applied if one of them is invalid.
fn items(mut fields: Fields, parser: ReportParser) -> Result<Reports, ApiError> {
    let items = fields.required(
        "jobs",
        format_args!("an array of at most {MAX_REPORTS} objects"),
        |jobs| match jobs {
            Value::Array(items) if items.len() <= MAX_REPORTS => Some(items),
            _ => None,
        },
    )?;
    fields.finish()?;
    let parse_item = |(index, item)| {
        let mut fields = Fields::of_item(index, item)?;
        let (token, text) =
            fields.required("token", "a job's token, exactly as the claim returned it", |text| {
                Some((text.as_str()?.parse::<JobToken>().ok()?, string(text)?))
            })?;
        let report = parser(&mut fields)?;
        fields.finish().map(|()| (text, (token, report)))
    };
    items.into_iter().enumerate().map(parse_item).collect()
}

fn ack(fields: &mut Fields) -> Result<JobReport, ApiError> {
    Ok(JobReport::Ack { result: fields.optional("result", "a string", string)? })
}

pub(crate) fn nack(fields: &mut Fields) -> Result<JobReport, ApiError> {
    Ok(JobReport::Nack {
        error: fields.required("error", "a string that describes the failure", string)?,
        permanent: flag(fields, "permanent")?,
        delay: delay(fields)?,
    })
}

pub(crate) fn snooze(fields: &mut Fields) -> Result<JobReport, ApiError> {
    let (delay, reason) = (delay(fields)?, fields.optional("reason", "a string", string)?);
    // The default is false, because workers requeue a suspected poison job with a plain snooze, which must keep its count.
    Ok(JobReport::snooze(delay, &reason.unwrap_or_default(), flag(fields, "reset_lost_count")?))
}

pub(crate) fn heartbeat(_: &mut Fields) -> Result<JobReport, ApiError> {
    Ok(JobReport::Heartbeat)
}

fn flag(fields: &mut Fields, name: &'static str) -> Result<bool, ApiError> {
    Ok(fields.optional(name, "true or false", |value| value.as_bool())?.unwrap_or(false))
}

fn delay(fields: &mut Fields) -> Result<Option<Duration>, ApiError> {
    fields.seconds("delay_seconds", Duration::ZERO..=RetryPolicy::MAX_DELAY)
}

fn is_worker_name(name: &str) -> bool {
    (1..=MAX_WORKER_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}

fn string(value: Value) -> Option<String> {
    if let Value::String(text) = value { Some(text) } else { None }
}
