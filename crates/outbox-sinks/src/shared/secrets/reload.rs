//! Reloads secrets and certificates when their files change, so that rotating them needs no restart.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::shared::error::{OptionError, read_error};
use crate::shared::secrets::secret::Secret;

/// A sink configuration that can refer to secret and certificate files.
pub(crate) trait ReloadableConfig: Clone + Send + Sync + 'static {
    /// Returns all secrets in the configuration. Those that came from a file will be reloaded.
    fn secrets(&mut self) -> Vec<&mut Secret>;

    /// Returns the other files to watch, such as certificates.
    fn files(&self) -> Vec<&Path>;
}

/// A value that is built from a sink's configuration, and rebuilt when one of its files changes.
pub(crate) struct Reloading<T> {
    sink: String,
    files: Vec<PathBuf>,
    build: Box<dyn Fn() -> Result<T, OptionError> + Send + Sync>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    /// The versions of the files that the current value was built from.
    files: Vec<Option<FileVersion>>,
    /// The last reload error, kept so that it is logged only once.
    last_error: Option<OptionError>,
}

/// A file's device, inode, change time and size. These reveal when the file is modified or replaced.
pub(crate) type FileVersion = (u64, u64, i64, i64, u64);

impl<T: 'static> Reloading<T> {
    /// Builds the initial value.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or `build` fails.
    pub(crate) fn new<C: ReloadableConfig>(
        sink: &str,
        config: &C,
        build: impl Fn(&C, &str) -> Result<T, OptionError> + Send + Sync + 'static,
    ) -> Result<Self, OptionError> {
        let mut config = config.clone();
        let mut files: Vec<PathBuf> = config.files().into_iter().map(Path::to_owned).collect();
        files.extend(config.secrets().into_iter().filter_map(|secret| secret.file().map(Path::to_owned)));
        // Disable reloading if any file is a pipe. The pipe was already read to its end at startup, and
        // reopening it would block.
        if files.iter().any(|file| fs::metadata(file).is_ok_and(|metadata| !metadata.is_file())) {
            files.clear();
        }
        let (name, rereads) = (sink.to_owned(), !files.is_empty());
        let build = move || {
            let mut config = config.clone();
            for secret in config.secrets() {
                let file = secret.file().filter(|_| rereads).map(Path::to_owned);
                if let Some(file) = file {
                    secret.read_again().map_err(|error| read_error(&name, "the secret in", &file, &error))?;
                }
            }
            build(&config, &name)
        };
        let versions = versions(&files);
        let state = State { value: Arc::new(build()?), files: versions, last_error: None };
        Ok(Self { sink: sink.to_owned(), files, build: Box::new(build), state: Mutex::new(state) })
    }

    /// Wraps a value that has no files to watch.
    pub(crate) fn fixed(value: T) -> Self {
        let state = State { value: Arc::new(value), files: Vec::new(), last_error: None };
        let build = Box::new(|| unreachable!("only a changed file causes a rebuild"));
        Self { sink: String::new(), files: Vec::new(), build, state: Mutex::new(state) }
    }

    /// Returns the value without examining its files, which is too slow to do for each event.
    pub(crate) fn cached(&self) -> Arc<T> {
        Arc::clone(&self.state.lock().value)
    }

    /// Returns the value, rebuilding it first if a file has changed. Keeps the previous value if rebuilding
    /// fails.
    pub(crate) fn get(&self) -> Arc<T> {
        let mut state = self.state.lock();
        // Record the file metadata before reading the files, so that the next call detects a change made
        // during the read.
        let versions = versions(&self.files);
        if versions != state.files {
            match (self.build)() {
                Ok(value) => {
                    tracing::info!(sink = self.sink, "reloaded secrets and certificates");
                    *state = State { value: Arc::new(value), files: versions, last_error: None };
                }
                Err(error) if state.last_error.as_ref() != Some(&error) => {
                    tracing::warn!(sink = self.sink, %error, "cannot reload secrets or certificates; keeping the previous ones");
                    state.last_error = Some(error);
                }
                Err(_) => {}
            }
        }
        Arc::clone(&state.value)
    }
}

/// Returns the current version of each file, or `None` if it is missing.
pub(crate) fn versions(files: &[PathBuf]) -> Vec<Option<FileVersion>> {
    let version = |metadata: Metadata| {
        (metadata.dev(), metadata.ino(), metadata.ctime(), metadata.ctime_nsec(), metadata.size())
    };
    files.iter().map(|file| fs::metadata(file).ok().map(version)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone)]
    struct Options {
        password: Secret,
        certificate: PathBuf,
    }

    impl ReloadableConfig for Options {
        fn secrets(&mut self) -> Vec<&mut Secret> {
            vec![&mut self.password]
        }

        fn files(&self) -> Vec<&Path> {
            vec![&self.certificate]
        }
    }

    impl Options {
        fn both(&self, sink: &str) -> Result<String, OptionError> {
            let certificate = fs::read_to_string(&self.certificate).map_err(|error| error.to_string())?;
            match certificate.as_str() {
                "invalid" => Err(format!("sinks.{sink}: invalid").into()),
                certificate => Ok(format!("{} {certificate}", self.password.expose())),
            }
        }
    }

    #[test]
    fn changed_files_are_reloaded_unless_invalid() {
        let directory = tempfile::TempDir::new().unwrap();
        let file = |name: &str, text: &str| {
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };
        let password = Secret::new("old").kept_in(file("password", "p1\n"));
        let options = Options { password, certificate: file("certificate", "c1") };
        let reloading = Reloading::new("orders", &options, Options::both).unwrap();
        let first = reloading.get();
        assert_eq!(*first, "p1 c1", "the file's current content is used");
        assert!(Arc::ptr_eq(&first, &reloading.get()), "nothing has changed");

        file("password", "p2\n");
        assert_eq!(*reloading.get(), "p2 c1");
        file("certificate", "invalid");
        file("password", "p3");
        assert_eq!(*reloading.get(), "p2 c1");
        assert_eq!(reloading.state.lock().last_error.as_deref(), Some("sinks.orders: invalid"));
        fs::remove_file(directory.path().join("password")).unwrap();
        file("certificate", "c2");
        assert_eq!(*reloading.get(), "p2 c1");
        // Replace the file by renaming another over it, as happens when a mounted secret is updated.
        fs::rename(file("next", "p4"), directory.path().join("password")).unwrap();
        assert_eq!(*reloading.get(), "p4 c2");
    }

    #[test]
    fn a_pipe_is_read_once() {
        let directory = tempfile::TempDir::new().unwrap();
        let (pipe, certificate) = (directory.path().join("pipe"), directory.path().join("certificate"));
        fs::write(&certificate, "c1").unwrap();
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let options = Options { password: Secret::new("p1").kept_in(pipe), certificate: certificate.clone() };
        let reloading = Reloading::new("orders", &options, Options::both).unwrap();
        fs::write(&certificate, "c2").unwrap();
        assert_eq!(*reloading.get(), "p1 c1");
    }
}
