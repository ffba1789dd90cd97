//! The binary as its users meet it: what it prints, where, and how it exits. All on SQLite.

mod bad_input;
mod console;
mod events;
mod files;
mod operate;
mod running;
mod sandbox;
mod store_settings;
mod suggestions;
mod undo;
