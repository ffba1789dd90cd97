//! Runs the binary on a pseudo-terminal.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Command, Stdio};

use crate::sandbox::{Outcome, Sandbox};

impl Sandbox {
    /// Runs a command with each output stream on its own terminal of this width, without colours.
    pub(crate) fn run_on_terminal(&self, columns: u16, arguments: &[&str]) -> Outcome {
        run(self.command(arguments).env_remove("COLUMNS").env("NO_COLOR", "1"), Some(columns), Some(columns))
    }
}

/// Runs a command with each output stream on a terminal of the given width, or on a pipe for `None`.
pub(crate) fn run(command: &mut Command, stdout: Option<u16>, stderr: Option<u16>) -> Outcome {
    let [(stdout, child_stdout), (stderr, child_stderr)] = [stdout, stderr].map(open);
    let mut child = command.stdin(Stdio::null()).stdout(child_stdout).stderr(child_stderr).spawn().unwrap();
    // Close our copies of the child's ends, or reading would never finish.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let stderr = std::thread::spawn(move || read(stderr));
    let (stdout, stderr) = (read(stdout), stderr.join().unwrap());
    Outcome { code: child.wait().unwrap().code().unwrap_or(-1), stdout, stderr }
}

/// Returns our end and the child's end of a terminal or pipe.
#[allow(unsafe_code, reason = "the standard library has no pseudo-terminals")]
fn open(columns: Option<u16>) -> (Box<dyn Read + Send>, Stdio) {
    let Some(columns) = columns else {
        let (reader, writer) = io::pipe().unwrap();
        return (Box::new(reader), writer.into());
    };
    // `openpty` cannot set close-on-exec, so the processes of other tests would keep its terminal open.
    let ours = File::options().read(true).write(true).custom_flags(libc::O_NOCTTY).open("/dev/ptmx").unwrap();
    let size = libc::winsize { ws_row: 24, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    let mut number: libc::c_uint = 0;
    // SAFETY: the descriptor is open, and each pointer has the type that its request needs.
    unsafe {
        assert_eq!(libc::unlockpt(ours.as_raw_fd()), 0);
        assert_eq!(libc::ioctl(ours.as_raw_fd(), libc::TIOCSWINSZ, &raw const size), 0);
        assert_eq!(libc::ioctl(ours.as_raw_fd(), libc::TIOCGPTN, &raw mut number), 0);
    }
    let theirs = File::options().write(true).custom_flags(libc::O_NOCTTY).open(format!("/dev/pts/{number}"));
    (Box::new(ours), theirs.unwrap().into())
}

fn read(mut stream: impl Read) -> String {
    let mut bytes = Vec::new();
    if let Err(error) = stream.read_to_end(&mut bytes) {
        // A terminal reports its end with this error.
        assert_eq!(error.raw_os_error(), Some(libc::EIO), "{error}");
    }
    String::from_utf8(bytes).unwrap().replace("\r\n", "\n")
}
