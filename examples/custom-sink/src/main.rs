//! The `outbox` program with an additional sink type.

mod redis_list;

use std::process::ExitCode;

fn main() -> ExitCode {
    outbox_relay::Program::new().sink("redis-list", redis_list::RedisList::new).run()
}
