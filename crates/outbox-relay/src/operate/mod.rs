//! What operators ask and do, for the command line and the page alike.

pub(crate) mod by_hand;
pub(crate) mod filter;
pub(crate) mod groups;
pub(crate) mod moves;
pub(crate) mod reasons;
pub(crate) mod story;
pub(crate) mod undo;
pub(crate) mod view;
pub(crate) mod words;
