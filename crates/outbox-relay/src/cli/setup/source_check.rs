//! The part of `outbox check` that connects to the source or to each of its tenants, and tries the relay's privileges.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use outbox_admin::check::Finding;
use outbox_admin::format::counted;
use outbox_sources::{Catalog, Inspection, SourceError, for_each_source, inspect, names};

use crate::config::ResolvedConfig;

pub(crate) async fn findings(settings: &ResolvedConfig) -> Vec<Finding> {
    let Some(source) = &settings.source else { return Vec::new() };
    let (what, mut of_tenants) = (format!("source {}", source.url), Vec::new());
    let inspected = source.with_databases(async |catalog, names| {
        let inspection = inspect_all(catalog, names, &mut of_tenants).await;
        let uncovered = source.require_writers_included(catalog).await.err();
        of_tenants.extend(uncovered.map(|problem| Finding::failed("the application's databases", problem)));
        inspection
    });
    let (finding, notes) = match inspected.await.flatten() {
        Ok(found) => (Finding::passed(what, format!("connected to {}", found.server)), found.notes),
        Err(error) => (Finding::failed(what, error.to_string()), Vec::new()),
    };
    let notes = notes.into_iter().map(|(subject, detail)| Finding::note(subject, detail));
    std::iter::once(finding).chain(of_tenants).chain(notes).collect()
}

/// For a pattern, adds the findings about its matches, and fails only if none of them is usable.
async fn inspect_all(
    catalog: &dyn Catalog,
    names: Vec<String>,
    findings: &mut Vec<Finding>,
) -> Result<Inspection, SourceError> {
    if !catalog.is_pattern() {
        return inspect("", &mut *catalog.source("")).await;
    }
    let inspections =
        for_each_source(catalog, names, |name, mut tenant| async move { inspect(&name, &mut *tenant).await });
    let mut inspections: Vec<_> = inspections.collect().await;
    inspections.sort_by(|(one, _), (other, _)| one.cmp(other));
    let (mut usable, mut skipped) = (Vec::new(), Vec::new());
    for (name, inspection) in inspections {
        match inspection {
            Ok(inspection) => usable.push((name, inspection)),
            Err(SourceError::IsStore) => {}
            Err(SourceError::Absent(_)) => skipped.push(name),
            Err(error) => findings.push(Finding::failed(format!("tenant {name}"), error.to_string())),
        }
    }
    let (count, is_any_broken) = (usable.len() as u64, !findings.is_empty());
    if let Err(error) = catalog.require_all_visible().await {
        findings.push(Finding::failed("tenants without a grant", error.to_string()));
    }
    if !skipped.is_empty() {
        let detail =
            format!("Relays skip these databases until you run `outbox migrate up`: {}", skipped.join(", "));
        findings.push(Finding::note("matches without tables", detail));
    }
    let (_, first) = usable.first().ok_or(if is_any_broken {
        "none of its tenants is usable"
    } else {
        names::NO_TENANT
    })?;
    Ok(Inspection {
        server: format!("{}, with {}", first.server, counted(count, "usable tenant")),
        notes: combined_notes(&usable),
    })
}

/// Returns each note once. It names its tenants, unless all have it.
fn combined_notes(tenants: &[(String, Inspection)]) -> Vec<(&'static str, String)> {
    let mut names = BTreeMap::<_, Vec<&str>>::new();
    for (name, inspection) in tenants {
        inspection.notes.iter().for_each(|note| names.entry(note).or_default().push(name));
    }
    let combine = |((subject, detail), names): (&(&'static str, String), Vec<&str>)| match names.len()
        == tenants.len()
    {
        true => (*subject, detail.clone()),
        false => (*subject, format!("{detail} This concerns: {}", names.join(", "))),
    };
    names.into_iter().map(combine).collect()
}
