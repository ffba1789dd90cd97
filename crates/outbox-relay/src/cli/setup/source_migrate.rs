//! The part of `outbox migrate` that concerns the source, or each of its tenants.

use std::io::{self, IsTerminal};

use anyhow::anyhow;
use futures_util::StreamExt;
use outbox_admin::format::counted;
use outbox_sources::{Catalog, SourceError, for_each_source, names};
use outbox_store::SchemaState;

use super::schema_status::{SchemaStatus, State};
use crate::cli::shared::failure::{EXIT_RUNTIME, Failure};
use crate::cli::shared::{database, out, signals};
use crate::config::ResolvedSource;

pub(crate) async fn up(source: &ResolvedSource) -> Result<(), Failure> {
    let migrate = source.with_databases(async |catalog, names| {
        if catalog.is_pattern() {
            return up_tenants(source, catalog, names).await;
        }
        let applied = catalog.source("").migrate().await.map_err(|error| source.error(&error))?;
        if applied.is_empty() {
            return out::line("source: nothing to do");
        }
        applied.iter().try_for_each(|version| out::line(format_args!("source: applied {version}")))
    });
    let result = signals::shutdown()?
        .run_until_cancelled(migrate)
        .await
        .ok_or_else(database::migration_interrupted)?;
    result.map_err(|error| source.error(&error))?
}

/// Migrates every tenant, even after a failure.
async fn up_tenants(
    source: &ResolvedSource,
    catalog: &dyn Catalog,
    names: Vec<String>,
) -> Result<(), Failure> {
    // A new installation may have no tenant yet.
    if names.is_empty() {
        out::warning(format_args!(
            "no database matches {}: check the pattern and the relay's access to the databases",
            source.url
        ));
    }
    if let Err(error) = catalog.require_all_visible().await {
        out::warning(format_args!("{error}"));
    }
    let (total, is_terminal) = (names.len() as u64, io::stderr().is_terminal());
    let (mut done, mut migrated, mut failed, mut stores) = (0, 0, 0, 0);
    let mut results = for_each_source(catalog, names, |name, mut tenant| async move {
        names::check_source(&name)?;
        tenant.migrate().await
    });
    while let Some((name, result)) = results.next().await {
        if is_terminal {
            out::clear_progress();
        }
        match result {
            Ok(applied) => {
                migrated += u64::from(!applied.is_empty());
                applied
                    .iter()
                    .try_for_each(|version| out::line(format_args!("source {name}: applied {version}")))?;
            }
            Err(SourceError::IsStore) => stores += 1,
            Err(error) => {
                failed += 1;
                out::error(format_args!("cannot migrate the tenant {name}: {error}"));
            }
        }
        done += 1;
        if is_terminal {
            out::progress(done, total);
        }
    }
    out::line(format_args!(
        "source: {}, {migrated} migrated, {failed} failed",
        counted(total - stores, "tenant")
    ))?;
    if failed > 0 {
        return Err(anyhow!(
            "{} not migrated: correct the errors above, and run `outbox migrate up` again",
            counted(failed, "tenant")
        )
        .into());
    }
    Ok(())
}

/// The source's part of `outbox migrate status`.
pub(crate) struct Status {
    /// That of the single source, or the worst of all tenants.
    summary: SchemaStatus,
    tenants: Option<Vec<(String, SchemaStatus)>>,
}

impl Status {
    pub(crate) async fn read(source: &ResolvedSource) -> anyhow::Result<Self> {
        let read = source.with_databases(async |catalog, names| {
            if !catalog.is_pattern() {
                return Ok(Self {
                    summary: SchemaStatus::of(&catalog.source("").schema_state().await?),
                    tenants: None,
                });
            }
            let states = for_each_source(catalog, names, |name, mut tenant| async move {
                match names::check_source(&name).and(tenant.schema_state().await) {
                    Ok(state) => Some(SchemaStatus::of(&state)),
                    Err(SourceError::IsStore) => None,
                    Err(error) => Some(SchemaStatus::unreadable(error.to_string())),
                }
            });
            let mut tenants: Vec<_> =
                states.filter_map(async |(name, status)| Some((name, status?))).collect().await;
            tenants.sort_by(|(one, _), (other, _)| one.cmp(other));
            let worst = tenants.iter().map(|(_, status)| status).max_by_key(|status| status.state).cloned();
            Ok::<_, SourceError>(Self {
                summary: worst.unwrap_or_else(|| SchemaStatus::of(&SchemaState::Missing)),
                tenants: Some(tenants),
            })
        });
        read.await.flatten().map_err(|error| source.error(&error))
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        let mut json = self.summary.to_json();
        if let Some(tenants) = &self.tenants {
            let named = |(name, status): &(String, SchemaStatus)| {
                let mut json = status.to_json();
                json["name"] = name.as_str().into();
                json
            };
            json["tenants"] = tenants.iter().map(named).collect();
        }
        json
    }

    pub(crate) fn print(&self) -> Result<(), Failure> {
        let Some(tenants) = &self.tenants else { return self.summary.print("SOURCE SCHEMA") };
        if tenants.is_empty() {
            return out::line("No database matches source.url.");
        }
        let row = |(name, status): &(String, SchemaStatus)| {
            let [state, applied, known, next_step] = status.cells();
            [name.clone(), state, applied, known, next_step]
        };
        out::table(
            ["TENANT", "SOURCE SCHEMA", "APPLIED", "LATEST KNOWN", "NEXT STEP"],
            &Vec::from_iter(tenants.iter().map(row)),
        )
    }

    /// Fails if the schema of a tenant could not be read.
    pub(crate) fn require_complete(&self) -> Result<(), Failure> {
        match self.summary.state {
            State::Error => Err(Failure::Reported { exit_code: EXIT_RUNTIME }),
            State::Current | State::Behind | State::Missing | State::Newer => Ok(()),
        }
    }
}
