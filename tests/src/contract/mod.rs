//! The contract test suite that every store must pass.
//!
//! Each case is an async function that takes a [`Harness`]. The harness provides a fresh database. The test
//! can inspect and modify that database, and connect any number of relays to it. An engine's tests use
//! [`for_each_case`](crate::for_each_case) to run every case.
//!
//! Cases simulate the passage of time by editing timestamps in the database, so they do not have to wait for
//! a lease or a backoff. Events are identified by labels: `A2` is the second event with ordering key `A`.

mod harness;
mod relay;
mod row;
mod shortcuts;

pub mod blocked;
pub mod bytes;
pub mod claims;
pub mod concurrent;
pub mod late;
pub mod lease;
pub mod operate;
pub mod operator;
pub mod unordered;
pub mod verdicts;

pub use harness::{Harness, Writer, insert};
pub use relay::{Relay, labels, partition, published, release, retry};
pub use row::{Available, Block, NewRow, Row, When, row};
pub use shortcuts::{BatchClaimer, StoreExt};

/// Calls `$each!(module, case)` for every case of the contract.
#[macro_export]
macro_rules! for_each_case {
    ($each:ident) => {
        $each!(claims, empty_queue);
        $each!(claims, equal_timestamps);
        $each!(claims, batch_is_the_limit);
        $each!(claims, key_in_flight_is_taken);
        $each!(claims, key_is_type_and_id_within_a_queue);
        $each!(claims, hot_key_in_flight_with_free_keys_behind);
        $each!(claims, due_row_beyond_a_cut_off_window_waits);
        $each!(claims, due_row_of_a_held_key_beyond_a_cut_off_window_waits);
        $each!(claims, available_at_already_past_at_insert);
        $each!(claims, paused_queue);
        $each!(claims, row_locked_by_a_stranger);
        $each!(claims, follower_locked_by_a_stranger);
        $each!(claims, follower_locked_while_its_head_is_delivered);
        $each!(claims, followers_of_a_locked_row_do_not_pass_for_all_there_is);
        $each!(claims, locked_queue_is_busy);
        $each!(claims, queues_do_not_meet);
        $each!(claims, wait_ends_with_a_new_row);
        $each!(blocked, retry_holds_the_key_and_nothing_else);
        $each!(blocked, delivered_head_lets_followers_out);
        $each!(blocked, retry_in_the_middle_of_a_batch);
        $each!(blocked, several_retries_of_one_key_in_one_settle);
        $each!(blocked, many_followers_through_several_retries);
        $each!(blocked, key_far_behind_has_its_turns);
        $each!(blocked, key_far_behind_is_not_forgotten);
        $each!(blocked, others_go_before_a_long_queue_of_followers);
        $each!(blocked, new_rows_queue_up_behind_released_followers);
        $each!(blocked, follower_becomes_the_next_head);
        $each!(blocked, many_blocked_keys_hold_their_rows);
        $each!(blocked, keys_released_together_go_on_together);
        $each!(blocked, key_held_while_many_others_come_and_go);
        $each!(blocked, walk_stops_at_the_next_head);
        $each!(blocked, exhausted_keys_hide_no_followers);
        $each!(blocked, next_head_in_flight_keeps_the_key_busy);
        $each!(blocked, delayed_row_holds_nothing_back);
        $each!(blocked, delayed_row_takes_its_place_when_due);
        $each!(blocked, delayed_row_in_flight_keeps_its_place);
        $each!(blocked, new_rows_go_out_beside_many_retries);
        $each!(blocked, due_rows_that_yield_keep_their_keys_order);
        $each!(blocked, due_row_of_a_held_key_waits);
        $each!(blocked, hold_charges_nothing);
        $each!(blocked, skipped_head_lets_followers_out);
        $each!(late, nothing_of_an_open_transaction);
        $each!(late, late_commit_keeps_its_place);
        $each!(late, late_commit_is_found);
        $each!(late, late_commits_in_any_order);
        $each!(late, younger_transaction_draws_an_earlier_seq);
        $each!(late, late_commit_of_a_due_row);
        $each!(late, head_displaced_by_a_late_row);
        $each!(late, late_row_among_released_followers);
        $each!(lease, stale_settle_changes_nothing);
        $each!(lease, second_settle_is_stale);
        $each!(lease, expired_claim_settles_until_it_is_swept);
        $each!(lease, sweep_takes_expired_claims_one_by_one);
        $each!(lease, crash_between_claim_and_settle);
        $each!(lease, sweep_finds_every_kind_of_row);
        $each!(lease, rows_of_lost_claims_are_taken_fewer_and_fewer);
        $each!(lease, row_that_kills_relays_ends_failed);
        $each!(lease, row_in_company_is_not_given_up);
        $each!(lease, own_max_retries_bounds_lost_claims);
        $each!(lease, sweep_that_fails_a_head_follows_on_failed);
        $each!(lease, concurrent_sweeps);
        $each!(lease, processing_row_without_a_claim);
        $each!(lease, orphaned_head_of_a_held_key);
        $each!(lease, deleted_head_of_a_held_key);
        $each!(lease, claim_with_a_locked_row_is_swept_later);
        $each!(lease, followers_in_flight_when_order_is_given_up);
        $each!(verdicts, published_rows_are_kept_or_deleted);
        $each!(verdicts, failed_row_is_skipped);
        $each!(verdicts, failed_row_blocks_until_it_is_retried);
        $each!(verdicts, failed_row_blocks_again);
        $each!(verdicts, blocked_keys_go_on_under_skip);
        $each!(verdicts, failed_follower_blocks);
        $each!(verdicts, released_rows_are_found_again);
        $each!(verdicts, released_tail_keeps_its_order);
        $each!(verdicts, all_verdicts_in_one_settle);
        $each!(verdicts, row_deleted_in_flight);
        $each!(verdicts, backoff_saturates);
        $each!(verdicts, retries_are_counted_until_given_up);
        $each!(operator, stats_count_each_state);
        $each!(operator, age_of_what_is_held_up);
        $each!(operator, unserved_queue_is_seen);
        $each!(operator, register_twice);
        $each!(operator, failed_rows_are_listed);
        $each!(operator, failed_rows_are_retried);
        $each!(operator, retried_row_under_skip);
        $each!(operator, failed_rows_are_discarded);
        $each!(operator, retention_of_a_discarded_row_begins_anew);
        $each!(operator, retention_takes_delivered_rows);
        $each!(operator, failed_keep_for_takes_failed_rows);
        $each!(operator, in_flight_view);
        $each!(operator, migrations_run_once);
        $each!(operator, checkpoint_beside_work);
        $each!(operate, filters_find_what_they_say);
        $each!(operate, cut_search_says_so);
        $each!(operate, story_of_an_event);
        $each!(operate, waiting_events_are_cancelled);
        $each!(operate, discarded_events_are_restored);
        $each!(operate, delivered_events_are_replayed);
        $each!(operate, events_move_to_another_queue);
        $each!(operate, blocked_key_goes_on_without_its_head);
        $each!(operate, actions_are_written_down);
        $each!(operate, relays_say_how_they_are);
        $each!(bytes, byte_budget_bounds_a_claim);
        $each!(bytes, every_byte_comes_out_as_it_went_in);
        $each!(bytes, retried_row_keeps_its_bytes);
        $each!(unordered, urgent_rows_go_first);
        $each!(unordered, retry_holds_nothing_back);
        $each!(unordered, lease_and_delay_without_order);
        $each!(unordered, failed_and_orphaned_without_order);
        $each!(unordered, stranger_without_order);
        $each!(concurrent, ordered_relays_race);
        $each!(concurrent, ordered_relays_race_on_hot_keys);
        $each!(concurrent, unordered_relays_race);
        $each!(concurrent, migrations_race);
    };
}
