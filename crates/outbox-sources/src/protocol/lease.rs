//! Decides which process reads a source. The holder of the lease is written as `PROCESS#RANDOM:CHECKSUM/NAME`, where `NAME` is the source's.

use std::time::Duration;

use outbox_store::StoreError;
use outbox_store::sources::{Batch, SourceState, SourceStore};
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{Interruption, Protocol, Session, agrees, new_token};
use crate::schema::not_migrated;
use crate::source::{Extent, INITIAL_TOKEN, ReaderRow, SourceError};

pub(crate) const LEASE_DURATION: Duration = Duration::from_secs(15);
pub(crate) const LEASE_RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

const WAITING: &str =
    "the source and this store do not match; waiting in case the last reader still uses another store";

/// Keeps the holder within its column, even with the longest name of a tenant.
const MAX_PROCESS_NAME_BYTES: usize = 170;

/// Returns the start of a holder, which differs between processes of the same name.
pub(crate) fn unique_process(name: &str) -> String {
    format!("{}#{:08x}", shortened(name), rand::random::<u32>())
}

/// Returns a process's name as it appears in a holder.
pub(crate) fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_PROCESS_NAME_BYTES)]
}

/// Returns that name from a holder, or from its start.
pub(crate) fn process_name(holder: &str) -> &str {
    holder.rsplit_once('#').map_or(holder, |(name, _)| name)
}

pub(crate) fn holder(process: &str, name: &str) -> String {
    format!("{process}:{}/{name}", checksum(name))
}

/// People clone a schema by replacing its name throughout a dump. That renames the holder too, but leaves this as it was.
fn checksum(name: &str) -> String {
    let digest = Sha256::digest(name);
    format!("{:08x}", u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]))
}

/// Returns the holder's process, and the checksum and the source's name if the holder has them.
fn split(holder: &str) -> (&str, Option<&str>, Option<&str>) {
    // A process's name can have these separators too.
    let take_last = |text, separator| match str::rsplit_once(text, separator) {
        Some((start, last)) if !last.contains('#') => (start, Some(last)),
        _ => (text, None),
    };
    let (start, name) = take_last(holder, '/');
    let (process, checksum) = take_last(start, ':');
    (process, checksum, name)
}

/// Fails if the source was last read under another name. The name is a part of each event's id, so consumers could not deduplicate.
pub(crate) fn require_same_name(name: &str, reader: &ReaderRow) -> Result<(), SourceError> {
    const ACCEPT: &str = "run `UPDATE outbox_reader SET holder = NULL`";
    const RENAME: &str = "let any rows from before that change finish under the old name";
    let last_name = match reader.holder.as_deref().map(split) {
        Some((_, _, Some(""))) if !name.is_empty() => "a single source",
        Some((_, _, Some(last_name))) if last_name != name => last_name,
        Some((_, Some(last_checksum), _)) if last_checksum != checksum(name) => "another tenant",
        _ => return Ok(()),
    };
    Err(SourceError::Source(if name.is_empty() {
        format!(
            "the database was last read in a pattern, as {last_name}, so its events would get other ids. Put the * back into \
             source.url. If you have removed it on purpose, {RENAME}, and then {ACCEPT}."
        )
    } else {
        format!(
            "{name} was last read as {last_name}, so it is probably a copy. Move it out of the pattern. If it is a new tenant, \
             delete the rows that came with it, and {ACCEPT}. If you have renamed it or added the *, {RENAME}, \
             and then run only that statement."
        )
    }))
}

/// Gives a source its first state in the store, unless another process was faster. That state agrees with no source, so a reset follows.
pub(crate) async fn register(
    store: &dyn SourceStore,
    name: &str,
    reader: &ReaderRow,
) -> Result<Option<SourceState>, StoreError> {
    let state = SourceState { token: new_token(), seen: new_token() };
    let batch = Batch { follows_other_store: reader.token != INITIAL_TOKEN, ..Batch::default() };
    Ok(store.commit(name, None, state, batch).await?.then_some(state))
}

/// The signs of life of a store that has read the source, and that is not this process's.
pub(super) struct OtherStore {
    reader: ReaderRow,
    first_unmarked: Option<i64>,
    /// The source has had rows since this time, and the other fields have not changed.
    quiet_since: Instant,
}

impl Protocol<'_> {
    /// Takes or renews the lease if that is due, and returns the session. Only a turn that succeeds puts it back.
    pub(super) async fn take_session(&mut self, now: Instant) -> Result<Session, Interruption> {
        let (Some(session), Some(leased_at)) = (self.session.take(), self.leased_at) else {
            return self.open_session(now).await;
        };
        if now >= leased_at + LEASE_RENEWAL_INTERVAL {
            self.renew_lease(now).await?;
        }
        Ok(session)
    }

    /// The store is read first, so that a process that cannot reach it never takes the lease.
    async fn open_session(&mut self, now: Instant) -> Result<Session, Interruption> {
        let state = self.store.state(&self.name).await?;
        let mut extent = self.source.extent().await?;
        if extent.reader.is_none() {
            self.source.insert_reader().await?;
            extent = self.source.extent().await?;
        }
        let reader = extent.reader.as_ref().ok_or_else(not_migrated)?;
        require_same_name(&self.name, reader)?;
        self.wait_for_other_store(state, &extent, now)?;
        if let Some(holder) = self.other_holder(reader).filter(|_| reader.is_leased) {
            return Err(Interruption::Standby(holder));
        }
        self.take_lease(reader.holder.as_deref(), now).await?;
        self.other_store = None;
        let state = match state {
            Some(state) => state,
            None => register(self.store, &self.name, reader).await?.ok_or(Interruption::Stale)?,
        };
        Ok(Session::new(state))
    }

    /// Returns the last process that had the lease, unless that is this one.
    fn other_holder(&self, reader: &ReaderRow) -> Option<String> {
        reader
            .holder
            .as_deref()
            .filter(|holder| *holder != self.holder)
            .map(|holder| split(holder).0.to_owned())
    }

    /// Stands by while another store may be alive. Readers do not renew the lease of an empty table, so its expiry does not show that.
    fn wait_for_other_store(
        &mut self,
        state: Option<SourceState>,
        extent: &Extent,
        now: Instant,
    ) -> Result<(), Interruption> {
        let is_of_other_store = |reader: &&ReaderRow| {
            reader.token != INITIAL_TOKEN && !state.is_some_and(|state| agrees(state, reader.token))
        };
        let earlier = self.other_store.take();
        let Some(reader) = extent.reader.as_ref().filter(is_of_other_store) else { return Ok(()) };
        let Some(holder) = self.other_holder(reader) else { return Ok(()) };
        // A living store renews its lease within this time, even if all rows are held.
        let wait = LEASE_DURATION + self.sweep_interval;
        let (tenant, seconds) = (self.tenant(), wait.as_secs());
        match earlier {
            Some(_) => {}
            // A busy process of this store can change the token twice between the two reads.
            None if state.is_some() && reader.is_leased => info!(tenant, holder, seconds, "{WAITING}"),
            None => warn!(tenant, holder, seconds, "{WAITING}"),
        }
        let is_unchanged = |earlier: &OtherStore| {
            let signs = |reader: &ReaderRow| (reader.token, reader.holder.clone(), reader.lease_until);
            extent.highest.is_some()
                && earlier.first_unmarked == extent.first_unmarked
                && signs(&earlier.reader) == signs(reader)
        };
        let quiet_since = earlier.filter(is_unchanged).map_or(now, |earlier| earlier.quiet_since);
        self.other_store =
            Some(OtherStore { reader: reader.clone(), first_unmarked: extent.first_unmarked, quiet_since });
        if now < quiet_since + wait { Err(Interruption::Standby(holder)) } else { Ok(()) }
    }

    /// Keeps standing by if another store has emptied the table, because this store is missing those events.
    pub(super) async fn watch_other_store(&mut self, now: Instant) -> Result<(), Interruption> {
        if self.other_store.is_none() {
            return Ok(());
        }
        let state = self.store.state(&self.name).await?;
        let extent = self.source.extent().await?;
        self.wait_for_other_store(state, &extent, now)
    }

    pub(super) async fn renew_lease(&mut self, now: Instant) -> Result<(), Interruption> {
        self.take_lease(Some(&self.holder.clone()), now).await
    }

    async fn take_lease(&mut self, previous: Option<&str>, now: Instant) -> Result<(), Interruption> {
        let is_granted = self.source.lease(&self.holder, previous, LEASE_DURATION).await?;
        self.leased_at = is_granted.then_some(now);
        if is_granted { Ok(()) } else { Err(Interruption::Stale) }
    }

    /// Returns whether the lease may still belong to this process.
    pub(crate) fn has_lease(&self) -> bool {
        self.leased_at.is_some_and(|at| at.elapsed() < LEASE_DURATION)
    }

    pub(crate) async fn release(&mut self) -> Result<(), SourceError> {
        self.leased_at = None;
        self.source.release(&self.holder).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_keeps_its_name_whatever_the_process_is_called() {
        for process in ["relay", "pod/a#1/b:2", "", &"ü".repeat(200)] {
            let (name, process) = (shortened(process), unique_process(process));
            assert_eq!([process_name(&process), process_name(&holder(&process, "acme"))], [name; 2]);
            assert_eq!(split(&process), (&*process, None, None));
            for name in ["", &"t".repeat(63)] {
                let holder = holder(&process, name);
                assert_eq!(split(&holder), (&*process, Some(&*checksum(name)), Some(name)));
                assert!(holder.len() <= 255);
            }
        }
    }
}
