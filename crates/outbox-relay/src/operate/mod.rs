//! Diagnostics and operator actions, shared by the command line and the web console.

pub(crate) mod bulk;
pub(crate) mod explain;
pub(crate) mod filter;
pub(crate) mod format;
pub(crate) mod groups;
pub(crate) mod moves;
pub(crate) mod reasons;
pub(crate) mod undo;
pub(crate) mod view;
