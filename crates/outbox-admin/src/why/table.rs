//! Reports adopted tables whose rows do not reach the outbox.

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::adoption::interruption;
use crate::status::view::View;

pub(super) fn broken_adoptions(view: &View) -> impl Iterator<Item = Reason> {
    view.survey.tables.iter().filter_map(|table| {
        let (text, command) = interruption(&table.adoption, table.pending_rows)?;
        let title = format!("Rows of table {} do not reach the outbox", table.adoption.table);
        Some(Reason::new(ReasonCode::BrokenAdoption, Severity::NeedsAttention, title, text).command(&command))
    })
}
