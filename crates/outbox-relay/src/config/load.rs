//! Loads the configuration from the file, the environment and `--set` flags.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use figment::value::{Dict, Value};

use super::error::ConfigError;
use super::format::FileConfig;
use super::layers::{self, Layer, Origin};
use super::secrets::read_secret_files;
use super::{read, spelling};

/// Variables that earlier releases ignored, and that would now be taken for an invalid table. Each comes with the
/// variable that the user may have meant.
const IGNORED_VARIABLES: [(&str, &str); 3] = [
    ("OUTBOX_SOURCE", "OUTBOX_SOURCE__URL"),
    ("OUTBOX_WORKERS", "OUTBOX_QUEUES__NAME__WORKERS"),
    ("OUTBOX_SCHEDULES", "OUTBOX_SCHEDULES__NAME__CRON"),
];

/// A parsed configuration that has not been validated yet, with the origin of each value.
#[derive(Clone, Debug)]
pub(crate) struct LoadedConfig {
    pub(crate) config: FileConfig,
    /// Warnings about the configuration, such as an unknown environment variable that was ignored.
    pub(crate) warnings: Vec<String>,
    /// The configuration file that was read, if any.
    pub(crate) file: Option<PathBuf>,
    pub(super) layers: Vec<Layer>,
    /// Maps each secret setting, such as `store.url`, to the file that its value was read from.
    pub(super) secret_files: BTreeMap<String, PathBuf>,
    pub(super) sinks: Sinks,
    /// Whether `DATABASE_URL` is set. Many other tools read that variable, but this one does not.
    pub(super) has_database_url: bool,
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
    pub(crate) fn from_client(dict: Dict) -> Result<Self, ConfigError> {
        let mut layer = Layer { origin: Origin::Client, dict };
        let [http, workers] = ["http", "workers"].map(|table| [table, "listen"].map(str::to_owned));
        if layer.get(&http).is_none() {
            layer.put(&http, "off".into());
        }
        layer.put(&workers, "127.0.0.1:0".into());
        let loaded = Self::parse(vec![layer], Vec::new(), Vec::new())?;
        let mut problems = Vec::new();
        if !loaded.is_set(&["store", "url"].map(str::to_owned)) {
            problems.push("store.url is missing: pass the database's URL to the worker".to_owned());
        }
        if loaded.config.source.is_some() {
            let problem = "source: a worker's engine cannot read a source: start `outbox run` with [source] beside the worker";
            problems.push(problem.to_owned());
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
        let mut environment: Vec<_> = environment.collect();
        let mut found = Vec::from_iter(layers::from_client(&environment)?);
        let mut warnings = Vec::new();
        match file.as_deref().map(|file| layers::from_file(file, &mut warnings)) {
            Some(Ok(layer)) => found.push(layer),
            Some(Err(error)) => problems.extend(error.problems),
            None => {}
        }
        for (variable, intended) in IGNORED_VARIABLES {
            for _ in environment
                .extract_if(.., |(name, _)| name == variable)
                .filter(|(_, value)| !value.is_empty())
            {
                warnings.push(format!(
                    "{variable} is not a known setting and is ignored: did you mean {intended}?"
                ));
            }
        }
        let has_database_url =
            environment.iter().any(|(name, value)| name == "DATABASE_URL" && !value.is_empty());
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
        Ok(Self { file, sinks, has_database_url, ..Self::parse(found, problems, warnings)? })
    }

    /// Parses the layers. `problems` and `warnings` are those that reading the layers has caused.
    fn parse(
        mut found: Vec<Layer>,
        mut problems: Vec<String>,
        mut warnings: Vec<String>,
    ) -> Result<Self, ConfigError> {
        let secret_files = read_secret_files(&mut found, &mut problems);
        found.iter_mut().for_each(spelling::normalize_listen);
        ConfigError::unless_empty(problems)?;
        let mut config: FileConfig = read::read(&mut found, &mut warnings)?;
        if let Some(file) = secret_files.get("store.url") {
            config.store.url = config.store.url.kept_in(file);
        }
        // An unknown `OUTBOX_SOURCE__*` variable is only a warning, but it leaves an empty table behind.
        let sets_source = |layer: &Layer| {
            layer
                .dict
                .get("source")
                .and_then(Value::as_dict)
                .is_some_and(|table| !table.is_empty() || layer.origin != Origin::Environment)
        };
        config.source.take_if(|_| !found.iter().any(sets_source));
        if let (Some(source), Some(file)) = (&mut config.source, secret_files.get("source.url")) {
            source.url = source.url.take().map(|url| url.kept_in(file));
        }
        Ok(Self {
            config,
            warnings,
            file: None,
            layers: found,
            secret_files,
            sinks: Sinks::Loaded,
            has_database_url: false,
        })
    }

    /// Returns whether the user set the value at `path`.
    pub(super) fn is_set(&self, path: &[String]) -> bool {
        self.layers.iter().any(|layer| layer.get(path).is_some())
    }

    /// Returns the values that the user set, without any defaults.
    pub(crate) fn explicit_values(&self) -> Result<Dict, ConfigError> {
        layers::merge(&self.layers).extract().map_err(|error| error.to_string().into())
    }
}
