//! What every relay and worker process does besides its work: pacing its claims and reporting its status.

pub mod claim_pacing;
pub mod database_errors;
pub mod status;
