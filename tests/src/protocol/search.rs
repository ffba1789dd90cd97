//! Explores the model's state space and checks ordering and liveness.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use super::ModelConfig;
use super::state::State;
use super::step::steps;

/// The result of a search. A trace lists one action per line, starting from the initial state.
#[derive(Debug)]
pub enum Outcome {
    /// Ordering and liveness hold in every reachable state.
    Holds {
        /// The number of states visited.
        states: usize,
    },
    /// The search reached `max_states` without finding an ordering violation. Liveness was not checked.
    Bounded,
    /// A row was delivered out of order. Contains the trace.
    Inversion(String),
    /// The model reached a state from which it cannot finish. Contains the trace.
    Stuck(String),
}

/// A visited state, with the predecessor and action that first led to it.
struct Node {
    state: State,
    from: usize,
    action: String,
}

/// Searches all reachable states breadth-first.
#[must_use]
pub fn search(config: &ModelConfig) -> Outcome {
    let first = State::default();
    let mut seen = vec![Node { state: first, from: 0, action: String::new() }];
    let mut index_of = HashMap::from([(first, 0)]);
    // Edges are stored as (to, from), so that the liveness check can search backwards from the final states.
    let mut edges = Vec::new();
    let mut index = 0;
    while index < seen.len() {
        let state = seen[index].state;
        if state.inverted(config) {
            return Outcome::Inversion(trace(&seen, index));
        }
        if seen.len() > config.max_states {
            return Outcome::Bounded;
        }
        steps(config, &state, &mut |action, after| {
            let after = after.canonicalize(config);
            let to = match index_of.entry(after) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => {
                    seen.push(Node { state: after, from: index, action: action.to_string() });
                    *new.insert(seen.len() - 1)
                }
            };
            edges.push((to, index));
        });
        index += 1;
    }
    match first_stuck_state(config, &seen, edges) {
        Some(index) => Outcome::Stuck(trace(&seen, index)),
        None => Outcome::Holds { states: seen.len() },
    }
}

/// Returns the index of the first state from which no final state is reachable.
fn first_stuck_state(config: &ModelConfig, seen: &[Node], mut edges: Vec<(usize, usize)>) -> Option<usize> {
    edges.sort_unstable();
    let mut can_finish: Vec<bool> = seen.iter().map(|seen| seen.state.finished(config)).collect();
    let mut open: Vec<usize> = (0..seen.len()).filter(|&index| can_finish[index]).collect();
    while let Some(to) = open.pop() {
        let first = edges.partition_point(|edge| edge.0 < to);
        for &(_, from) in edges[first..].iter().take_while(|edge| edge.0 == to) {
            if !can_finish[from] {
                can_finish[from] = true;
                open.push(from);
            }
        }
    }
    can_finish.iter().position(|can| !can)
}

fn trace(seen: &[Node], mut index: usize) -> String {
    let mut lines = Vec::new();
    while index > 0 {
        let Node { state, from, action } = &seen[index];
        let rows: Vec<_> =
            state.rows.iter().map(|row| format!("{:?}/{:?}", row.status, row.availability)).collect();
        lines.push(format!(
            "{action} -> {} block {:?} delivered {:?}",
            rows.join(" "),
            state.block,
            state.delivered.as_slice()
        ));
        index = *from;
    }
    lines.reverse();
    lines.join("\n")
}

/// Panics unless every reachable state of the model is in order and can make progress.
pub fn assert_holds(config: &ModelConfig) {
    match search(config) {
        Outcome::Holds { states } => assert!(states > 1000, "the search visited only {states} states"),
        Outcome::Bounded => panic!("{config:?} has more than {} states", config.max_states),
        Outcome::Inversion(trace) => panic!("{config:?}: out of order\n{trace}"),
        Outcome::Stuck(trace) => panic!("{config:?}: stuck\n{trace}"),
    }
}
