//! Renders the templates, and prepares the parts that pages share.

pub(super) mod charts;
pub(super) mod diagnosis;
pub(super) mod history;
pub(super) mod json;
pub(super) mod payload_search;
pub(super) mod policy;
pub(super) mod prose;
pub(super) mod render;
pub(super) mod rows;
pub(super) mod traffic;
