//! The library's view of the disk. The crate's `MemStorage` cannot hold a snapshot's data.

use host_common::Start;
use raft::prelude::{ConfState, Entry, HardState, RaftState, Snapshot, Storage};
use raft::{GetEntriesContext, Result, StorageError};

pub struct Store {
    initial: HardState,
    /// The latest snapshot, at index 0 if there is none. It also names the voters.
    snapshot: Snapshot,
    /// The entries after the snapshot.
    log: Vec<Entry>,
}

impl Store {
    pub fn recover(start: &Start) -> Self {
        let (term, vote, commit): (u64, u64, u64) = start.state();
        let initial = HardState {
            term,
            vote,
            commit: commit.max(start.snapshot.index),
            ..HardState::default()
        };
        let mut snapshot = Snapshot::default();
        snapshot.data = start.snapshot.data.clone().into();
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (start.snapshot.index, start.snapshot.term);
        metadata.set_conf_state(ConfState::from((1..=start.size, [])));
        let log = start.log.iter().map(|record| Entry {
            index: record.index,
            term: record.term,
            data: record.data.clone().into(),
            ..Entry::default()
        });
        Self {
            initial,
            snapshot,
            log: log.collect(),
        }
    }

    /// The index of the last entry that the snapshot covers.
    pub fn compacted(&self) -> u64 {
        self.snapshot.get_metadata().index
    }

    fn offset(&self, index: u64) -> Result<usize> {
        let offset = index.checked_sub(self.compacted() + 1);
        Ok(offset.ok_or(StorageError::Compacted)? as usize)
    }

    /// Replace the log from the first of `entries` on.
    pub fn append(&mut self, entries: &[Entry]) -> Result<()> {
        if let Some(first) = entries.first() {
            self.log.truncate(self.offset(first.index)?);
            self.log.extend_from_slice(entries);
        }
        Ok(())
    }

    /// Replace the log up to `index` by the state machine `data`. Returns the term at `index`.
    pub fn compact(&mut self, index: u64, data: &str) -> Result<u64> {
        let term = self.term(index)?;
        self.log.drain(..=self.offset(index)?);
        self.snapshot.data = data.to_owned().into();
        let metadata = self.snapshot.mut_metadata();
        (metadata.index, metadata.term) = (index, term);
        Ok(term)
    }

    /// Replace the whole log by a peer's snapshot.
    pub fn install(&mut self, snapshot: &Snapshot) {
        self.snapshot = snapshot.clone();
        self.log.clear();
    }
}

impl Storage for Store {
    fn initial_state(&self) -> Result<RaftState> {
        let voters = self.snapshot.get_metadata().get_conf_state();
        Ok(RaftState::new(self.initial.clone(), voters.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        let mut entries = self.log[self.offset(low)?..self.offset(high)?].to_vec();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> Result<u64> {
        if index == self.compacted() {
            return Ok(self.snapshot.get_metadata().term);
        }
        let entry = self.log.get(self.offset(index)?);
        Ok(entry.ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.compacted() + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.compacted() + self.log.len() as u64)
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> Result<Snapshot> {
        Ok(self.snapshot.clone())
    }
}
