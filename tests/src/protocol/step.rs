//! The model's transitions: the actions of applications, relays, operators, the clock and the sweeper.

use std::fmt::Arguments;

use super::ModelConfig;
use super::claim::claim;
use super::state::{Availability, Batch, List, Relay, State, Status, block_at, release_block};

/// Calls `next` with every action that is possible in `state`, together with the resulting state.
pub(super) fn steps(config: &ModelConfig, state: &State, next: &mut impl FnMut(Arguments<'_>, State)) {
    for i in 0..config.rows {
        application(config, state, i, next);
        clock_and_operator(config, state, i, next);
        if config.locks {
            lock(state, i, next);
        }
    }
    for relay in 0..config.relays {
        match state.relays[relay].batch {
            None => claim(config, state, relay, |action, after| {
                if after != *state {
                    next(action, after);
                }
            }),
            Some(batch) => {
                publish(config, state, relay, batch, next);
                settle(config, state, relay, batch, next);
                if config.crash {
                    let mut after = *state;
                    after.relays[relay] = Relay::default();
                    next(format_args!("relay {relay} crashes"), after);
                }
            }
        }
    }
    for &token in state.claims.as_slice() {
        expire(state, token, next);
    }
}

fn application(config: &ModelConfig, state: &State, i: usize, next: &mut impl FnMut(Arguments<'_>, State)) {
    let mut after = *state;
    let before = &state.rows[..i];
    let waits = |status| status == Status::NotInserted || config.serial && status == Status::Uncommitted;
    match state.rows[i].status {
        Status::NotInserted if !before.iter().any(|row| waits(row.status)) => {
            after.rows[i].status = Status::Uncommitted;
            next(format_args!("row {i} is inserted"), after);
        }
        Status::Uncommitted => {
            after.rows[i].status = Status::Pending;
            after.committed.push(i as u8);
            next(format_args!("{i} commits"), after);
        }
        _ => {}
    }
}

/// Models an application locking or unlocking an unsettled row.
fn lock(state: &State, i: usize, next: &mut impl FnMut(Arguments<'_>, State)) {
    let mut after = *state;
    let row = &mut after.rows[i];
    if row.locked {
        row.locked = false;
        next(format_args!("{i} is unlocked"), after);
    } else if row.unsettled() && !state.rows.iter().any(|row| row.locked) {
        row.locked = true;
        next(format_args!("an application locks {i}"), after);
    }
}

fn clock_and_operator(
    config: &ModelConfig,
    state: &State,
    i: usize,
    next: &mut impl FnMut(Arguments<'_>, State),
) {
    let row = state.rows[i];
    let mut after = *state;
    if row.availability == Availability::Backoff {
        after.rows[i] = row.with(Status::Pending, Availability::Due);
        next(format_args!("{i} is due"), after);
    } else if config.block && row.status == Status::Failed {
        after.rows[i] = row.with(Status::Pending, Availability::Due);
        after.rows[i].attempts = 0;
        next(format_args!("operator retries {i}"), after);
        after.rows[i] = after.rows[i].with(Status::Delivered, Availability::Ready);
        after.block = release_block(state.block, i as u8);
        next(format_args!("operator discards {i}"), after);
    }
}

/// Publishes the next row of the claim. The row is acknowledged, rejected, or delivered with its
/// acknowledgement lost. Without an acknowledgement, the relay does not send the key's remaining rows.
fn publish(
    config: &ModelConfig,
    state: &State,
    relay: usize,
    batch: Batch,
    next: &mut impl FnMut(Arguments<'_>, State),
) {
    if batch.unsent == List::default() || batch.unacked != List::default() {
        return;
    }
    let i = batch.unsent.as_slice()[0];
    let row = state.rows[i as usize];
    // A relay with an expired claim may send a row that is already delivered or dead-lettered. That does not
    // count as a first delivery.
    let skipped = row.status == Status::Failed && !config.block;
    let is_redelivery = state.delivered.contains(i) || row.status == Status::Delivered || skipped;
    let delivered = if is_redelivery { state.delivered } else { state.delivered.with(i) };
    let acked = Batch { unsent: batch.unsent.rest(), acked: batch.acked.with(i), ..batch };
    let unacked = Batch { unsent: batch.unsent.rest(), unacked: batch.unacked.with(i), ..batch };
    for (action, batch, delivered) in [
        ("publishes", acked, delivered),
        ("gets a nack for", unacked, state.delivered),
        ("loses the ack for", unacked, delivered),
    ] {
        let mut after = *state;
        after.relays[relay].batch = Some(batch);
        after.delivered = delivered;
        next(format_args!("relay {relay} {action} {i}"), after);
    }
}

fn settle(
    config: &ModelConfig,
    state: &State,
    relay: usize,
    batch: Batch,
    next: &mut impl FnMut(Arguments<'_>, State),
) {
    let mut after = *state;
    after.relays[relay].batch = None;
    if !state.claims.contains(batch.token) {
        next(format_args!("relay {relay} settles too late"), after);
        return;
    }
    if is_locked(state, batch.token) {
        return;
    }
    after.claims = state.claims.without(batch.token);
    for &i in batch.unsent.as_slice() {
        let row = &mut after.rows[i as usize];
        *row = row.with(Status::Pending, row.availability);
    }
    for &i in batch.acked.as_slice() {
        after.rows[i as usize] = after.rows[i as usize].with(Status::Delivered, Availability::Ready);
        after.rows[i as usize].attempts = 0;
        after.block = release_block(after.block, i);
    }
    for &i in batch.unacked.as_slice() {
        let row = &mut after.rows[i as usize];
        if row.attempts >= config.retries {
            *row = row.with(Status::Failed, Availability::Ready);
            row.attempts = 0;
            after.block = if config.block { block_at(after.block, i) } else { release_block(after.block, i) };
        } else {
            *row = row.with(Status::Pending, Availability::Backoff);
            row.attempts += 1;
            after.block = block_at(after.block, i);
        }
    }
    next(format_args!("relay {relay} settles"), after);
}

/// Returns whether an application has locked any row of this claim.
fn is_locked(state: &State, token: u8) -> bool {
    state.rows.iter().any(|row| row.locked && row.status == Status::Processing && row.token == token)
}

/// Expires a claim and requeues its rows. In the model, a lease can expire at any time.
fn expire(state: &State, token: u8, next: &mut impl FnMut(Arguments<'_>, State)) {
    if is_locked(state, token) {
        return;
    }
    let mut after = *state;
    after.claims = state.claims.without(token);
    for row in &mut after.rows {
        if row.status == Status::Processing && row.token == token {
            *row = row.with(Status::Pending, row.availability);
        }
    }
    next(format_args!("claim {token} is swept"), after);
}
