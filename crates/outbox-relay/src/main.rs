//! The entry point of the `outbox` binary. The commands are implemented in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    outbox_relay::Program::new().run()
}
