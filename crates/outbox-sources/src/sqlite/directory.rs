//! Finds the files that a `sqlite:` URL names.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use outbox_sqlite::file_of_url;

use super::file::{FileId, unblock};
use super::{SqliteSource, schema};
use crate::database::{Catalog, Location, SourceDatabase};
use crate::names::Pattern;
use crate::source::SourceError;

const MAX_OPEN_FILES: usize = 16;

/// The files that SQLite creates beside a database end with these.
const AUXILIARY_SUFFIXES: [&str; 3] = ["-wal", "-shm", "-journal"];

#[derive(Clone)]
pub(crate) struct Directory {
    /// The absolute path, whose file name may be a pattern.
    path: PathBuf,
    pattern: Option<Pattern>,
    store: Option<PathBuf>,
}

impl Directory {
    pub(crate) fn new(url: &str, store_url: &str) -> Result<Self, String> {
        let path = file_of_url(url).map_err(|problem| format!("the URL {problem}"))?;
        if path.parent().is_some_and(|parent| parent.to_string_lossy().contains('*')) {
            return Err("only the file's name can have a *, as in sqlite:///data/*.db".to_owned());
        }
        let pattern = Pattern::parse(&path.file_name().unwrap_or_default().to_string_lossy())?;
        let path = std::path::absolute(path)
            .map_err(|error| format!("cannot find the working directory: {error}"))?;
        let store = file_of_url(store_url).ok().and_then(|store| std::path::absolute(store).ok());
        let is_source = |store: &PathBuf| {
            *store == path || FileId::at(store).is_some_and(|id| FileId::at(&path) == Some(id))
        };
        if pattern.is_none() && store.as_ref().is_some_and(is_source) {
            return Err("this file is also the store: remove [source] to use it as the store, or set store.url to another file".to_owned());
        }
        Ok(Self { path, pattern, store })
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    fn path_of(&self, name: &str) -> PathBuf {
        match &self.pattern {
            Some(pattern) => self.directory().join(format!("{name}{}", pattern.extension())),
            None => self.path.clone(),
        }
    }

    fn matches(&self, pattern: &Pattern) -> io::Result<Vec<String>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(self.directory())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_auxiliary = AUXILIARY_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
            if pattern.matches(&name) && !name.starts_with('.') && !is_auxiliary {
                files.push((entry.file_type().is_ok_and(|kind| kind.is_symlink()), name, entry.path()));
            }
        }
        // A file with two names would have its events sent twice, with different ids. Symbolic links come last, so they are dropped.
        files.sort_unstable();
        let mut seen: HashSet<_> = self.store.as_deref().and_then(FileId::at).into_iter().collect();
        files.retain(|(_, _, path)| match fs::metadata(path) {
            Ok(file) => file.is_file() && seen.insert(FileId::of(&file)),
            // The tenant's reader reports the error.
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        });
        let stem = |name: &str| name[..name.len() - pattern.extension().len()].to_owned();
        let mut names: Vec<_> = files.iter().map(|(_, name, _)| stem(name)).collect();
        names.sort_unstable();
        Ok(names)
    }
}

#[async_trait]
impl Catalog for Directory {
    fn is_pattern(&self) -> bool {
        self.pattern.is_some()
    }

    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    fn max_connections(&self) -> usize {
        MAX_OPEN_FILES
    }

    fn migrations_sql(&self) -> String {
        format!("-- SQL dialect: sqlite\n{}", schema::SCRIPT)
    }

    async fn names(&self) -> Result<Vec<String>, SourceError> {
        let (Some(pattern), this) = (self.pattern.clone(), self.clone()) else {
            return Ok(vec![String::new()]);
        };
        unblock(move || {
            this.matches(&pattern).map_err(|error| {
                let directory = this.directory().display();
                format!("cannot list {directory}: {error}; check the path in source.url, and the directory's permissions").into()
            })
        })
        .await
    }

    async fn require_all_visible(&self) -> Result<(), SourceError> {
        Ok(())
    }

    async fn includes(&self, location: &Location) -> Result<bool, SourceError> {
        let names = self.names().await?;
        let mut files = names.iter().filter_map(|name| FileId::at(&self.path_of(name)));
        Ok(files.any(|file| Location::from(file) == *location))
    }

    fn allows_idle_writes(&self) -> bool {
        false
    }

    fn source(&self, name: &str) -> Box<dyn SourceDatabase> {
        Box::new(SqliteSource::new(self.path_of(name)))
    }

    fn for_one_caller(&self) -> Box<dyn Catalog> {
        Box::new(self.clone())
    }

    async fn close(&self) {}
}
