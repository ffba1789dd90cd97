//! Tests a source on a real server.
