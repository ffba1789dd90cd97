pub use outbox_schema::enqueue;
pub use processed_events::once;
