//! Loads the configuration from the file, the environment and `--set` flags.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use figment::value::Dict;

use super::error::ConfigError;
use super::format::FileConfig;
use super::layers::{self, Layer};
use super::read;
use super::secrets::{resolve_secret_files, secret_files};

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
}

impl LoadedConfig {
    /// Reads the file at `path` (or the first default file that exists), then the environment, then the
    /// flags.
    pub(crate) fn load(
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
        sets: &[String],
    ) -> Result<Self, ConfigError> {
        let file = layers::locate(path);
        let mut problems = Vec::new();
        let mut found = Vec::new();
        let mut warnings = Vec::new();
        match file.as_deref().map(|file| layers::from_file(file, &mut warnings)) {
            Some(Ok(layer)) => found.push(layer),
            Some(Err(error)) => problems.extend(error.problems),
            None => {}
        }
        let variables = layers::from_environment(environment);
        found.push(match found.first() {
            Some(file) => variables.with_names_from(file),
            None => variables,
        });
        match layers::from_flags(sets) {
            Ok(layer) => found.push(layer),
            Err(unknown) => problems.extend(unknown),
        }
        let secret_files = secret_files(&found);
        for layer in &mut found {
            resolve_secret_files(layer, &mut problems);
        }
        ConfigError::unless_empty(problems)?;
        let mut config: FileConfig = read::read(&mut found, &mut warnings)?;
        if let Some(file) = secret_files.get("store.url") {
            config.store.url = config.store.url.kept_in(file);
        }
        Ok(Self { config, warnings, file, layers: found, secret_files })
    }

    /// Returns the values that the user set, without any defaults.
    pub(crate) fn explicit_values(&self) -> Result<Dict, ConfigError> {
        layers::merge(&self.layers).extract().map_err(|error| error.to_string().into())
    }
}
