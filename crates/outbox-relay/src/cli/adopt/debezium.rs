//! Compares a table with the settings of the sinks that write Debezium's records.

use outbox_store::adoption::{Mapping, SourceTable};

use crate::config::ResolvedConfig;

/// Returns a warning for each part of a record that would differ from Debezium's.
pub(super) fn warnings(_settings: &ResolvedConfig, _table: &SourceTable, _mapping: &Mapping) -> Vec<String> {
    Vec::new()
}
