//! The statements that cancel or reschedule a waiting job, and their parameters.

use std::time::{Duration, SystemTime};

use crate::{EnqueueError, limits};

/// When a rescheduled job runs. A [`Duration`] or a [`SystemTime`] converts into this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RunAt {
    /// After a delay of at most [`MAX_DELAY`](crate::MAX_DELAY), measured by the database's clock.
    Delay(Duration),
    /// At a time. If it has passed, the job runs as soon as possible.
    Time(SystemTime),
}

impl From<Duration> for RunAt {
    fn from(delay: Duration) -> Self {
        Self::Delay(delay)
    }
}

impl From<SystemTime> for RunAt {
    fn from(time: SystemTime) -> Self {
        Self::Time(time)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Cancel,
    Reschedule(RunAt),
}

/// A statement whose first parameter is the job's id.
pub(crate) struct ChangeStatement {
    pub(crate) sql: &'static str,
    /// The other parameters, in bind order.
    pub(crate) times: Vec<Option<i64>>,
}

impl Change {
    #[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
    pub(crate) fn on_postgres(self) -> Result<ChangeStatement, EnqueueError> {
        let (cancel, reschedule) =
            (include_str!("sql/postgres_cancel.sql"), include_str!("sql/postgres_reschedule.sql"));
        self.statement(cancel, reschedule, Duration::from_micros(1))
    }

    #[cfg(any(feature = "_sqlite", feature = "_rusqlite"))]
    pub(crate) fn on_sqlite(self) -> Result<ChangeStatement, EnqueueError> {
        let (cancel, reschedule) =
            (include_str!("sql/sqlite_cancel.sql"), include_str!("sql/sqlite_reschedule.sql"));
        self.statement(cancel, reschedule, Duration::from_millis(1))
    }

    fn statement(
        self,
        cancel: &'static str,
        reschedule: &'static str,
        resolution: Duration,
    ) -> Result<ChangeStatement, EnqueueError> {
        // The cast cannot overflow for a checked delay.
        let units = |duration: Duration| Some(duration.as_nanos().div_ceil(resolution.as_nanos()) as i64);
        let times = match self {
            Self::Cancel => return Ok(ChangeStatement { sql: cancel, times: Vec::new() }),
            Self::Reschedule(RunAt::Delay(delay)) => {
                limits::check_delay(delay)?;
                vec![None, units(delay)]
            }
            Self::Reschedule(RunAt::Time(time)) => {
                limits::check_delay(time.duration_since(SystemTime::now()).unwrap_or_default())?;
                vec![units(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()), None]
            }
        };
        Ok(ChangeStatement { sql: reschedule, times })
    }
}
