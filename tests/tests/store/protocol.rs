//! Model-checks the claim protocol in small configurations, and shows that each of its rules is necessary.

use outbox_tests::protocol::{ModelConfig, Outcome, Rules, assert_holds, search};

fn assert_rule_is_needed(config: &ModelConfig, disable: impl FnOnce(&mut Rules)) {
    let mut broken = *config;
    disable(&mut broken.rules);
    let outcome = search(&broken);
    assert!(
        matches!(outcome, Outcome::Inversion(_) | Outcome::Stuck(_)),
        "expected a violation with the rule disabled, got {outcome:?}"
    );
}

/// Returns the smallest configuration that needs every rule: one relay and serialised writers.
fn small() -> ModelConfig {
    ModelConfig { relays: 1, serial: true, ..ModelConfig::default() }
}

#[test]
fn invariants_hold_with_one_relay() {
    assert_holds(&small());
}

#[test]
fn invariants_hold_with_one_relay_where_failed_rows_block() {
    assert_holds(&ModelConfig { block: true, ..small() });
}

#[test]
fn invariants_hold_with_two_relays() {
    assert_holds(&ModelConfig { rows: 2, relays: 2, ..small() });
    assert_holds(&ModelConfig { rows: 2, relays: 2, block: true, ..small() });
}

#[test]
fn invariants_hold_with_two_relays_and_writers_in_any_order() {
    assert_holds(&ModelConfig { rows: 2, serial: false, relays: 2, ..small() });
}

#[test]
fn invariants_hold_with_one_relay_with_applications_that_lock_rows() {
    assert_holds(&ModelConfig { locks: true, ..small() });
    assert_holds(&ModelConfig { locks: true, block: true, ..small() });
}

#[test]
fn open_transactions_must_be_tracked() {
    assert_rule_is_needed(&small(), |rules| rules.watch_transactions = false);
}

#[test]
fn claiming_followers_must_stop_at_a_retried_row() {
    assert_rule_is_needed(&small(), |rules| rules.stop_walk_at_retry = false);
}

#[test]
fn a_blocked_key_entry_must_remain_while_followers_are_in_flight() {
    assert_rule_is_needed(&small(), |rules| rules.keep_block_in_flight = false);
}

#[test]
fn ready_rows_of_a_blocked_key_must_be_parked() {
    assert_rule_is_needed(&small(), |rules| rules.park_all = false);
}

#[test]
fn the_scan_cursor_must_not_pass_rows_in_flight() {
    assert_rule_is_needed(&small(), |rules| rules.pin_cursor_in_flight = false);
}

#[test]
fn rows_behind_a_locked_row_must_not_be_parked() {
    assert_rule_is_needed(&ModelConfig { locks: true, ..small() }, |rules| rules.park_in_order = false);
}
