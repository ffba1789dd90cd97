//! Loads the configuration from the file, the environment and `--set` flags.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use figment::value::{Dict, Value};

use super::error::ConfigError;
use super::format::FileConfig;
use super::layers::{self, Layer, Origin};
use super::misplaced_database::UnusedVariable;
use super::secrets::read_secret_files;
use super::source::{Writers, writers_in};
use super::{read, spelling, underscores};

/// A parsed configuration that has not been validated yet, with the origin of each value.
#[derive(Clone, Debug)]
pub(crate) struct LoadedConfig {
    pub(crate) config: FileConfig,
    /// Warnings about the configuration, such as a parameter of the URL that is ignored.
    pub(crate) warnings: Vec<String>,
    /// The configuration file that was read, if any.
    pub(crate) file: Option<PathBuf>,
    pub(super) layers: Vec<Layer>,
    /// Maps each secret setting, such as `store.url`, to the file that its value was read from.
    pub(super) secret_files: BTreeMap<String, PathBuf>,
    pub(super) sinks: Sinks,
    pub(super) unused_url_variable: Option<UnusedVariable>,
    pub(super) writers: Option<Writers>,
}

/// Whether the `[sinks]` table is part of a [`LoadedConfig`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sinks {
    Loaded,
    Skipped,
}

impl LoadedConfig {
    /// Reads the file at `path` (or the first default file that exists), then the environment, then the
    /// flags.
    pub(crate) fn load(
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
        sets: &[String],
    ) -> Result<Self, ConfigError> {
        Self::read(path, environment, sets, Sinks::Loaded)
    }

    /// Like [`Self::load`], but ignores `[sinks]`. A worker can then share the relay's configuration file
    /// without having access to the sinks' secrets.
    pub(crate) fn load_without_sinks(
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
        sets: &[String],
    ) -> Result<Self, ConfigError> {
        Self::read(path, environment, sets, Sinks::Skipped)
    }

    /// Reads the configuration of `outbox engine`, which comes only from its client.
    pub(crate) fn from_client(dict: Dict, writers: Writers) -> Result<Self, ConfigError> {
        let mut layer = Layer { origin: Origin::Client, dict };
        let [http, workers] = ["http", "workers"].map(|table| [table, "listen"].map(str::to_owned));
        if layer.get(&http).is_none() {
            layer.put(&http, "off".into());
        }
        layer.put(&workers, "127.0.0.1:0".into());
        let loaded = Self { writers: Some(writers), ..Self::parse(vec![layer], Vec::new())? };
        let mut problems = Vec::new();
        if !loaded.is_set(&["store", "url"].map(str::to_owned)) {
            problems.push("store.url is missing: pass the database's URL to the worker".to_owned());
        }
        for (name, sink) in &loaded.config.sinks {
            if sink
                .get("type")
                .and_then(Value::as_str)
                .is_some_and(|kind| kind.eq_ignore_ascii_case("stdout"))
            {
                problems.push(format!(
                    "sinks.{name}: a worker's engine has no standard output: use the type \"file\""
                ));
            }
        }
        ConfigError::unless_empty(problems).map(|()| loaded)
    }

    fn read(
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
        sets: &[String],
        sinks: Sinks,
    ) -> Result<Self, ConfigError> {
        let file = layers::locate(path);
        let mut problems = Vec::new();
        let environment: Vec<_> = environment.collect();
        let mut found = Vec::from_iter(layers::from_client(&environment)?);
        match file.as_deref().map(layers::from_file) {
            Some(Ok(layer)) => found.push(layer),
            Some(Err(error)) => problems.extend(error.problems),
            None => {}
        }
        problems.extend(
            environment.iter().filter_map(|(name, value)| underscores::misspelt_setting(name, value)),
        );
        let unused_url_variable = UnusedVariable::find(&environment);
        let writers = writers_in(&environment)?;
        let variables = layers::from_environment(environment.into_iter());
        found.push(found.iter().fold(variables, Layer::with_names_from));
        match layers::from_flags(sets) {
            Ok(layer) => found.push(layer),
            Err(unknown) => problems.extend(unknown),
        }
        // Such a configuration describes a process of its own, whose queues and sinks may reuse the worker's names.
        let is_own = |layer: &Layer| !matches!(layer.origin, Origin::Client);
        if found.iter().any(|layer| is_own(layer) && layer.has_queues_or_schedules()) {
            found.retain(is_own);
        }
        if sinks == Sinks::Skipped {
            for layer in &mut found {
                layer.dict.remove("sinks");
            }
        }
        Ok(Self { file, sinks, unused_url_variable, writers, ..Self::parse(found, problems)? })
    }

    /// Parses the layers. `problems` are those that reading the layers has caused.
    fn parse(mut found: Vec<Layer>, mut problems: Vec<String>) -> Result<Self, ConfigError> {
        let secret_files = read_secret_files(&mut found, &mut problems);
        found.iter_mut().for_each(spelling::normalize_listen);
        ConfigError::unless_empty(problems)?;
        let mut config: FileConfig = read::read(&mut found)?;
        if let Some(file) = secret_files.get("store.url") {
            config.store.url = config.store.url.kept_in(file);
        }
        if let (Some(source), Some(file)) = (&mut config.source, secret_files.get("source.url")) {
            source.url = source.url.take().map(|url| url.kept_in(file));
        }
        let mut loaded = Self {
            config,
            warnings: Vec::new(),
            file: None,
            layers: found,
            secret_files,
            sinks: Sinks::Loaded,
            unused_url_variable: None,
            writers: None,
        };
        loaded.apply_dependent_defaults();
        Ok(loaded)
    }

    /// Returns whether the user set the value at `path`.
    pub(super) fn is_set(&self, path: &[String]) -> bool {
        self.layers.iter().any(|layer| layer.get(path).is_some())
    }
}
