//! Compares the region that a destination names with the sink's region.
//!
//! Requests always go to the sink's region. SQS ignores the host of a queue URL, so it would deliver to a queue
//! of the same name there.

use std::sync::OnceLock;

use super::service::Service;

/// The sink's region. Without the `region` option, it is unknown until the SDK has loaded its configuration.
pub(super) struct SinkRegion(OnceLock<String>);

impl SinkRegion {
    pub(super) fn new(configured: Option<String>) -> Self {
        Self(configured.map_or_else(OnceLock::new, OnceLock::from))
    }

    /// Records the region that a client uses.
    pub(super) fn record(&self, region: Option<&str>) {
        if let Some(region) = region {
            self.0.get_or_init(|| region.to_owned());
        }
    }

    /// Rejects a destination that is known to be in another region.
    pub(super) fn validate<S: Service>(&self, destination: &str) -> Result<(), String> {
        match (S::region_of(destination), self.0.get()) {
            (Some(named), Some(own)) if !named.eq_ignore_ascii_case(own) => Err(format!(
                "the {noun} is in region {named}, but the sink sends to {own}; use a {noun} in {own}, or a sink with \
                 region = \"{named}\"",
                noun = S::DESTINATION
            )),
            _ => Ok(()),
        }
    }
}

/// Returns whether `text` has the form of a region code, such as `eu-west-1` or `us-gov-east-1`.
pub(super) fn is_region_code(text: &str) -> bool {
    text.rsplit_once('-').is_some_and(|(area, number)| {
        area.contains('-')
            && area.bytes().all(|c| c.is_ascii_alphabetic() || c == b'-')
            && number.parse::<u8>().is_ok()
    })
}
