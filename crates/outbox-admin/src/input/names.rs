//! Rejects an unknown tenant, because an empty result would hide the typo, and suggests similar names.

use anyhow::bail;
use outbox_store::AdminStore;

/// Maximum number of names that an error suggests.
const MAX_SUGGESTIONS: usize = 5;

pub async fn require_known_tenant(admin: &dyn AdminStore, name: Option<&str>) -> anyhow::Result<()> {
    let Some(name) = name else { return Ok(()) };
    let known = admin.tenants().await?;
    if known.is_empty() {
        bail!(
            "no tenant {name:?} in the database: it has no events from a source with a database per tenant. To select the deliveries to a customer, filter by endpoint"
        );
    }
    if !known.iter().any(|one| one == name) {
        bail!(
            "no tenant {name:?} in the database; the most similar names are: {}",
            most_similar(name, &known)
        );
    }
    Ok(())
}

/// Lists the names that contain `name`, and then those that are closest to it, ignoring case.
pub fn most_similar(name: &str, known: &[String]) -> String {
    let (name, mut known) = (name.to_lowercase(), known.to_vec());
    known.sort_by_cached_key(|other| {
        let other = other.to_lowercase();
        (!other.contains(&name), strsim::damerau_levenshtein(&name, &other))
    });
    known.truncate(MAX_SUGGESTIONS);
    known.join(", ")
}
