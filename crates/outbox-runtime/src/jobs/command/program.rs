//! Checks that the user's program can be started, and explains why it cannot.

use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::{Access, access};
use rustix::io::Errno;

/// The directories that the C library searches if `PATH` is not set.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// The length at which Linux cuts off a `#!` line.
const MAX_SHEBANG_BYTES: u64 = 256;

const SHEBANG_HINT: &str = "check its #! line, and make sure that its lines end with LF instead of CRLF";

/// Identifies the content of a program's file. It changes when the file is replaced or overwritten.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Version {
    inode: u64,
    bytes: u64,
    modified: Option<SystemTime>,
}

/// A program and its arguments.
pub struct Program {
    name: OsString,
    words: Vec<CString>,
    version_at_startup: Version,
}

impl Program {
    /// Fails if the first word does not name an executable file, or if a script's interpreter is missing.
    pub fn new(words: &[OsString]) -> Result<Self, String> {
        let name = words.first().cloned().unwrap_or_default();
        let version_at_startup = inspect(&name).map_err(|cause| error(&name, &cause))?;
        let words: Result<_, _> = words.iter().map(|word| CString::new(word.as_bytes())).collect();
        let words = words.map_err(|_| error(&name, "an argument contains a NUL byte; remove it"))?;
        Ok(Self { name, words, version_at_startup })
    }

    /// Returns the file to run. The name is looked up for each job, so that a deployment can replace the program.
    pub(super) fn path(&self) -> io::Result<CString> {
        let (path, _) = find(&self.name).map_err(|_| Errno::NOENT)?;
        Ok(CString::new(path.as_os_str().as_bytes())?)
    }

    /// Returns the name and the arguments.
    pub(super) fn words(&self) -> &[CString] {
        &self.words
    }

    /// Repeats the checks of [`Self::new`].
    pub(super) fn check(&self) -> Result<Version, String> {
        inspect(&self.name).map_err(|cause| error(&self.name, &cause))
    }

    /// Returns whether the program passes its checks and is the same as at startup.
    pub(super) fn is_unchanged(&self) -> bool {
        self.check() == Ok(self.version_at_startup)
    }

    /// Adds the likely cause and its fix to an error from starting the program.
    pub(super) fn explain(&self, failure: &io::Error) -> String {
        let cause = inspect(&self.name).err().unwrap_or_else(|| match Errno::from_io_error(failure) {
            Some(Errno::NOENT) => format!("it or its interpreter was not found; {SHEBANG_HINT}"),
            Some(Errno::NOEXEC) => {
                "it is not a program for this system; start a script with a line such as #!/bin/sh".to_owned()
            }
            Some(Errno::TXTBSY) => "the file is open for writing; wait for the writer, or stop it".to_owned(),
            _ => format!("{failure}; check the program and its interpreter"),
        });
        error(&self.name, &cause)
    }
}

fn error(name: &OsStr, cause: &str) -> String {
    format!("cannot run {name:?}: {cause}")
}

fn inspect(name: &OsStr) -> Result<Version, String> {
    let (path, version) = find(name)?;
    check_interpreter(&path).map(|()| version)
}

/// Returns the file that `execvp` would run.
fn find(name: &OsStr) -> Result<(PathBuf, Version), String> {
    if name.as_encoded_bytes().contains(&b'/') {
        return executable(name.into());
    }
    let directories = std::env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
    let found =
        std::env::split_paths(&directories).find_map(|directory| executable(directory.join(name)).ok());
    found.ok_or_else(|| {
        let fix = if Path::new(name).is_file() {
            "put ./ before the name to run the file in the current directory"
        } else if name.as_encoded_bytes().contains(&b' ') {
            "pass the program and each argument separately, or use sh -c"
        } else {
            "install it or give its full path"
        };
        format!("no executable file of that name is in PATH; {fix}")
    })
}

fn executable(path: PathBuf) -> Result<(PathBuf, Version), String> {
    let file = path.metadata().map_err(|error| format!("{error}; check the path"))?;
    if !file.is_file() {
        return Err("it is not a regular file; give the path of a program".to_owned());
    }
    access(&path, Access::EXEC_OK).map_err(|_| "the file is not executable; fix that with chmod +x")?;
    Ok((path, Version { inode: file.ino(), bytes: file.len(), modified: file.modified().ok() }))
}

/// Checks the interpreter of a script. With `#!/usr/bin/env NAME`, a script starts even if its interpreter is missing,
/// and would then use up the attempts of every job.
fn check_interpreter(path: &Path) -> Result<(), String> {
    let mut start = Vec::new();
    // A binary can be executable without being readable.
    let _ = File::open(path).and_then(|file| file.take(MAX_SHEBANG_BYTES).read_to_end(&mut start));
    let line = start.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = line.strip_prefix(b"#!").and_then(|rest| rest.strip_suffix(b"\n")).unwrap_or_default();
    let words = line.split(|byte| b" \t".contains(byte)).filter(|word| !word.is_empty());
    match words.map(OsStr::from_bytes).collect::<Vec<_>>()[..] {
        [env, name] if env == "/usr/bin/env" && !name.as_bytes().starts_with(b"-") && find(name).is_err() => {
            Err(format!("its interpreter {name:?} was not found in PATH; {SHEBANG_HINT}"))
        }
        [interpreter, ..] if executable(interpreter.into()).is_err() => {
            Err(format!("its interpreter {interpreter:?} is missing or not executable; {SHEBANG_HINT}"))
        }
        _ => Ok(()),
    }
}
