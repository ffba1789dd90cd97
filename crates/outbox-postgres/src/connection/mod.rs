//! Opens, pools and cancels connections to the server.

pub(crate) mod cancel;
mod certificates;
mod idle_connections;
pub(crate) mod options;
pub(crate) mod password;
pub(crate) mod pool;
pub(crate) mod pool_size;
pub(crate) mod server;
pub(crate) mod sessions;
mod tls_mode;
pub(crate) mod url;
