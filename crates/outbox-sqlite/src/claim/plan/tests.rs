use super::*;

const LIMITS: BatchLimits = BatchLimits {
    rows: 500,
    rows_per_key: 500,
    bytes: 1 << 20,
    scan_rows: 500,
    turn: CandidateKind::Follower,
    retries_go_first: false,
    is_jobs: false,
};

fn row(seq: i64, key: usize, kind: CandidateKind) -> Candidate {
    Candidate {
        seq,
        key,
        kind,
        in_flight: false,
        lost_count: 0,
        bytes: 10,
        low_priority: false,
        position: seq as usize,
    }
}

fn in_flight(seq: i64, key: usize, kind: CandidateKind) -> Candidate {
    Candidate { in_flight: true, ..row(seq, key, kind) }
}

fn held(hold_after: i64) -> KeyState {
    KeyState {
        block: Some(Block { hold_after, released: false, follow_from: hold_after }),
        walked: None,
        ..KeyState::default()
    }
}

fn released(hold_after: i64, walked: Option<FollowerState>) -> KeyState {
    KeyState {
        block: Some(Block { hold_after, released: true, follow_from: hold_after }),
        walked,
        ..KeyState::default()
    }
}

fn plan(candidates: &[Candidate], keys: &[KeyState]) -> ClaimPlan {
    plan_claim(candidates, keys, i64::MAX, LIMITS, 250)
}

#[test]
fn rows_are_claimed_unless_their_key_has_a_row_in_flight() {
    let rows = [
        row(1, 0, CandidateKind::Ready),
        in_flight(2, 1, CandidateKind::Ready),
        row(3, 1, CandidateKind::Ready),
        row(4, 0, CandidateKind::Ready),
    ];
    let got = plan(&rows, &[KeyState::default(); 2]);
    assert_eq!((got.pick, got.park, got.claimable, got.in_flight), (vec![0, 3], vec![], 2, true));
}

#[test]
fn the_blocking_event_is_claimed_and_later_rows_are_parked() {
    let rows =
        [row(5, 0, CandidateKind::Due), row(6, 0, CandidateKind::Ready), row(7, 1, CandidateKind::Ready)];
    let got = plan(&rows, &[held(5), KeyState::default()]);
    assert_eq!((got.pick, got.park), (vec![0, 2], vec![1]));
}

#[test]
fn parking_stops_at_the_limit() {
    let rows: Vec<_> = (6..20).map(|seq| row(seq, 0, CandidateKind::Ready)).collect();
    assert_eq!(plan_claim(&rows, &[held(5)], i64::MAX, LIMITS, 4).park, vec![0, 1, 2, 3]);
    assert_eq!((ScanWindows::first(8, 0).parked, ScanWindows::first(1, 0).parked), (4, 1), "half a batch");
}

#[test]
fn ready_rows_of_an_unblocked_key_wait_for_its_parked_rows() {
    let rows = [row(6, 0, CandidateKind::Follower), row(9, 0, CandidateKind::Ready)];
    let follows = released(5, Some(FollowerState { busy: false, waits: true }));
    assert_eq!(
        plan(&rows, &[follows]),
        ClaimPlan { pick: vec![0], park: vec![1], claimable: 1, turn_has_rows: true, ..ClaimPlan::default() }
    );
    // All of the key's parked rows are in flight, so the ready row is neither parked nor claimed.
    let busy = released(5, Some(FollowerState { busy: true, waits: false }));
    assert_eq!(plan(&rows[1..], &[busy]), ClaimPlan::default());
    // The scan reached its limit before it read this key's parked rows.
    let unread = released(5, None);
    assert_eq!(plan(&rows[1..], &[unread]), ClaimPlan { park: vec![0], ..ClaimPlan::default() });
}

#[test]
fn a_due_row_is_skipped_until_the_ready_scan_reaches_its_seq() {
    let rows =
        [row(1, 0, CandidateKind::Ready), row(2, 0, CandidateKind::Ready), row(8, 1, CandidateKind::Due)];
    let keys = [KeyState::default(); 2];
    assert_eq!(plan_claim(&rows, &keys, 2, LIMITS, 250).pick, vec![0, 1]);
    assert_eq!(plan_claim(&rows, &keys, i64::MAX, LIMITS, 250).pick, vec![0, 1, 2]);
}

#[test]
fn each_expired_claim_divides_the_batch_size_by_eight() {
    let taken = |lost_count| {
        let rows: Vec<_> =
            (0..600).map(|seq| Candidate { lost_count, ..row(seq, 0, CandidateKind::Ready) }).collect();
        plan(&rows, &[KeyState::default()]).pick.len()
    };
    assert_eq!([taken(0), taken(1), taken(2), taken(3), taken(4), taken(u32::MAX)], [500, 62, 7, 1, 1, 1]);
}

#[test]
fn the_byte_limit_caps_a_batch_but_allows_at_least_one_row() {
    let sized = |seq, bytes| Candidate { bytes, ..row(seq, 0, CandidateKind::Ready) };
    let keys = [KeyState::default()];
    assert_eq!(plan(&[sized(1, 5 << 20), sized(2, 1)], &keys).pick, vec![0]);
    assert_eq!(plan(&[sized(1, 1 << 19), sized(2, 1 << 19), sized(3, 1)], &keys).pick, vec![0, 1]);
}

#[test]
fn scan_limits_grow_when_few_rows_are_claimable_and_more_remain() {
    let first = ScanWindows::first(500, 0);
    assert_eq!(
        first,
        ScanWindows {
            rows: 500,
            followers: 31,
            all_followers: 250,
            followers_last: false,
            parked: 250,
            is_grown: false
        }
    );
    assert_eq!(ScanWindows::first(500, 800).rows, 1300);
    assert_eq!(ScanWindows::first(500, u64::MAX).rows, 64 * 500);
    let grown = ScanWindows {
        rows: 2000,
        followers: 500,
        all_followers: 500,
        followers_last: true,
        parked: 2000,
        is_grown: true,
    };
    let full = ScanSummary {
        ready: 500,
        due: 0,
        distant_due: 0,
        more_followers: false,
        claimable: 124,
        turn_has_rows: true,
        parkable: 0,
    };
    assert_eq!(first.grown(LIMITS, full), Some(grown));
    assert_eq!(first.grown(LIMITS, ScanSummary { claimable: 125, ..full }), None);
    assert_eq!(first.grown(LIMITS, ScanSummary { ready: 499, ..full }), None);
    let followers = ScanSummary { ready: 0, more_followers: true, ..full };
    assert_eq!(first.grown(LIMITS, followers), Some(grown));
    assert_eq!(grown.grown(LIMITS, followers), None);
    let mut windows = first;
    while let Some(larger) = windows.grown(
        LIMITS,
        ScanSummary {
            ready: u64::MAX,
            due: 0,
            distant_due: 0,
            more_followers: false,
            claimable: 0,
            turn_has_rows: false,
            parkable: 0,
        },
    ) {
        windows = larger;
    }
    assert_eq!(windows.rows, 64 * 500);
}

fn parked(seq: i64, in_flight: bool, retried: bool) -> ParkedRow {
    ParkedRow { seq, in_flight, retried, lost_count: 0, bytes: 0 }
}

#[test]
fn parked_rows_are_claimable_up_to_the_next_blocking_event() {
    let rows =
        [parked(6, false, false), parked(7, false, false), parked(8, false, true), parked(9, false, false)];
    assert_eq!(walk(&rows, None), WalkOutcome::Follow(2));
    assert_eq!(walk(&rows[2..], None), WalkOutcome::Hold(8));
    assert_eq!(walk(&rows, Some(7)), WalkOutcome::Follow(1));
    assert_eq!(walk(&rows, Some(6)), WalkOutcome::Hold(6));
    assert_eq!(walk(&[], Some(6)), WalkOutcome::Hold(6));
    assert_eq!(walk(&[], None), WalkOutcome::Unblock);
}

#[test]
fn parked_rows_wait_while_their_key_has_a_row_in_flight() {
    assert_eq!(walk(&[parked(6, true, false), parked(7, false, false)], None), WalkOutcome::Busy);
    assert_eq!(walk(&[parked(6, false, false), parked(7, true, false)], None), WalkOutcome::Busy);
    // A retried row does not become the blocking event while it is in flight.
    assert_eq!(walk(&[parked(6, true, true), parked(7, false, false)], None), WalkOutcome::Busy);
    // Rows after the next blocking event are ignored.
    assert_eq!(walk(&[parked(6, false, true), parked(7, true, false)], None), WalkOutcome::Hold(6));
}

#[test]
fn unordered_rows_are_claimed_by_priority_then_seq() {
    let unordered_candidate =
        |seq, priority, lost_count| UnorderedCandidate { seq, priority, is_due: false, lost_count, bytes: 1 };
    let rows = vec![
        unordered_candidate(9, 5, 0),
        unordered_candidate(1, 0, 0),
        unordered_candidate(2, 0, 0),
        unordered_candidate(7, 1, 0),
    ];
    assert_eq!(pick_unordered(rows, BatchLimits { rows: 3, bytes: 100, ..LIMITS }), vec![9, 7, 1]);
    assert_eq!(
        pick_unordered(
            vec![unordered_candidate(1, 0, 9), unordered_candidate(2, 0, 0)],
            BatchLimits { rows: 3, bytes: 100, ..LIMITS }
        ),
        vec![1]
    );
    assert_eq!(pick_unordered(vec![], LIMITS), Vec::<i64>::new());
}
