//! Creates jobs that change account balances, and checks that each of them took effect once and in order. Also checks
//! that a run follows each request for a unique job.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::Fixture;
use outbox_tests::run_log::{self, Run};
use outbox_tests::scripted_job::{Booking, ScriptedJob};

pub(super) struct Ledger {
    /// The bookings by number, each with whether it must keep its place in its account.
    bookings: Vec<(Booking, bool)>,
    /// The time of the latest request for each unique key.
    requests: BTreeMap<String, Duration>,
}

impl Ledger {
    pub(super) async fn create(fixture: &mut Fixture) -> Result<Self> {
        for statement in Booking::SCHEMA {
            fixture.execute(statement).await?;
        }
        Ok(Self { bookings: Vec::new(), requests: BTreeMap::new() })
    }

    /// Adds a booking to `job`. You must enqueue the returned jobs in the order of the calls.
    pub(super) fn booking_job(
        &mut self,
        job: ScriptedJob,
        account: u32,
        is_ordered: bool,
    ) -> Result<NewEvent> {
        let number = self.bookings.len();
        let booking = Booking { number, account, cents: 100 + i64::try_from(number)? };
        self.bookings.push((booking, is_ordered));
        let job = NewEvent::job(&ScriptedJob { booking: Some(booking), ..job })?;
        Ok(job.aggregate("Account", account.to_string()))
    }

    pub(super) fn unique_job(&mut self, job: &ScriptedJob, key: String) -> Result<NewEvent> {
        self.requests.insert(key.clone(), run_log::now());
        Ok(NewEvent::job(job)?.unique_key(key))
    }

    pub(super) fn check_requests(&self, runs: &[Run]) -> Result<()> {
        for (key, requested_at) in &self.requests {
            let has_run = runs.iter().any(|run| run.key.ends_with(key) && run.start >= *requested_at);
            ensure!(has_run, "no run of the unique key {key} started after its last request");
        }
        Ok(())
    }

    pub(super) async fn check(&self, fixture: &mut Fixture) -> Result<()> {
        let (mut times_applied, mut latest) = (vec![0; self.bookings.len()], BTreeMap::new());
        for number in fixture.texts("SELECT CAST(number AS TEXT) FROM entries ORDER BY version").await? {
            let (booking, is_ordered) = self.bookings[number.parse::<usize>()?];
            times_applied[booking.number] += 1;
            if is_ordered && let Some(previous) = latest.insert(booking.account, booking.number) {
                ensure!(previous <= booking.number, "{booking:?} was applied after booking {previous}");
            }
        }
        let mut balances = BTreeMap::<u32, i64>::new();
        for ((booking, _), times) in self.bookings.iter().zip(times_applied) {
            ensure!(times == 1, "{booking:?} was applied {times} times");
            *balances.entry(booking.account).or_default() += booking.cents;
        }
        for (account, expected) in balances {
            let cents =
                fixture.number(&format!("SELECT cents FROM balances WHERE account = {account}")).await?;
            ensure!(cents == expected, "account {account} has {cents} cents instead of {expected}");
        }
        Ok(())
    }
}
