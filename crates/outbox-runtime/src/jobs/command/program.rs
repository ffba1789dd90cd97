//! Checks that the user's program can be started, and explains why it cannot.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use tokio::process::Command;

/// The directories that the C library searches if `PATH` is not set.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// The length at which Linux cuts off a `#!` line.
const MAX_SHEBANG_BYTES: u64 = 256;

const SHEBANG_HINT: &str = "check its #! line, and make sure that its lines end with LF instead of CRLF";

/// A program and its arguments.
pub struct Program {
    name: OsString,
    arguments: Vec<OsString>,
}

impl Program {
    /// Fails if the first word does not name an executable file.
    pub fn new(words: &[OsString]) -> Result<Self, String> {
        let mut words = words.iter().cloned();
        let program = Self { name: words.next().unwrap_or_default(), arguments: words.collect() };
        find(&program.name)
            .and_then(|path| check_env_shebang(&path))
            .map_err(|cause| program.error(&cause))?;
        Ok(program)
    }

    /// The name is looked up again for each job, so that a deployment can replace the program.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.name);
        command.args(&self.arguments);
        command
    }

    /// Adds the likely cause and its fix to an error from starting the program.
    pub(super) fn explain(&self, error: &io::Error) -> String {
        let cause = find(&self.name).err().unwrap_or_else(|| match Errno::from_io_error(error) {
            Some(Errno::NOENT) => format!("its interpreter was not found; {SHEBANG_HINT}"),
            Some(Errno::NOEXEC) => {
                "it is not a program for this system; start a script with a line such as #!/bin/sh".to_owned()
            }
            _ => format!("{error}; check the program and its interpreter"),
        });
        self.error(&cause)
    }

    fn error(&self, cause: &str) -> String {
        format!("cannot run {:?}: {cause}", self.name)
    }
}

/// Returns the file that `execvp` would run.
fn find(name: &OsStr) -> Result<PathBuf, String> {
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

fn executable(path: PathBuf) -> Result<PathBuf, String> {
    if !path.metadata().map_err(|error| format!("{error}; check the path"))?.is_file() {
        return Err("it is not a regular file; give the path of a program".to_owned());
    }
    access(&path, Access::EXEC_OK).map_err(|_| "the file is not executable; fix that with chmod +x")?;
    Ok(path)
}

/// Checks the interpreter of a script that starts with `#!/usr/bin/env NAME`. Such a script starts even if its
/// interpreter is missing, and would then use up the attempts of every job.
fn check_env_shebang(path: &Path) -> Result<(), String> {
    let mut start = Vec::new();
    // A binary can be executable without being readable.
    let _ = File::open(path).and_then(|file| file.take(MAX_SHEBANG_BYTES).read_to_end(&mut start));
    let start = String::from_utf8_lossy(&start);
    let (line, _) = start.strip_prefix("#!").and_then(|rest| rest.split_once('\n')).unwrap_or_default();
    match line.split([' ', '\t']).filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
        ["/usr/bin/env", name] if !name.starts_with('-') && find(name.as_ref()).is_err() => {
            Err(format!("its interpreter {name:?} was not found in PATH; {SHEBANG_HINT}"))
        }
        _ => Ok(()),
    }
}
