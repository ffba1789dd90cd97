//! The commands that create and check a configuration and its database.

pub(super) mod adopt;
pub(super) mod check;
pub(super) mod config_show;
pub(super) mod dev;
pub(super) mod init;
pub(super) mod migrate;
pub(super) mod relay_options;
pub(super) mod schema_status;
pub(super) mod source_check;
pub(super) mod source_migrate;
