//! The library's storage, which reports its changes as effects.
//!
//! The library builds snapshots by folding entries, but only the simulator can execute them. A
//! snapshot here is therefore a [`Prefix`]: the last image from the simulator and the entries after
//! it. On disk, those entries stay in the log until the next image covers them.
//!
//! An index is a number of entries, so it is also the position of the last one. The parameter `S`
//! says whether snapshots are in use.

use std::cell::RefCell;
use std::mem::take;
use std::rc::Rc;

use host_common::{Effects, Start};
use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::storage::{Entry, Snapshot, StopSign, Storage, StorageOp, StorageResult};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Payload<const S: bool>(pub String);

impl<const S: bool> Entry for Payload<S> {
    type Snapshot = Prefix<S>;
}

/// The state machine after `index` entries.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Image {
    pub index: usize,
    pub data: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Prefix<const S: bool> {
    pub image: Image,
    pub entries: Vec<Payload<S>>,
}

impl<const S: bool> Snapshot<Payload<S>> for Prefix<S> {
    fn create(entries: &[Payload<S>]) -> Self {
        Self {
            image: Image::default(),
            entries: entries.to_vec(),
        }
    }

    fn merge(&mut self, delta: Self) {
        self.entries.extend(delta.entries);
    }

    fn use_snapshots() -> bool {
        S
    }
}

/// Map a ballot's number and priority, which is 0 or 1, to one number with the same order.
pub fn round(ballot: Ballot) -> u64 {
    2 * u64::from(ballot.n) + u64::from(ballot.priority)
}

#[derive(Default, Serialize, Deserialize)]
struct Metadata {
    promise: Option<Ballot>,
    accepted: Option<Ballot>,
    decided: usize,
}

#[derive(Default)]
struct Disk<const S: bool> {
    metadata: Metadata,
    image: Image,
    /// The entries after the image.
    log: Vec<Payload<S>>,
    /// Where the library believes that the log starts; never before the image.
    compacted: usize,
    /// The entries that have been reported as committed.
    committed: usize,
    // The changes since the last report.
    installed: bool,
    changed_from: Option<usize>,
    must_sync: bool,
}

impl<const S: bool> Disk<S> {
    fn end(&self) -> usize {
        self.image.index + self.log.len()
    }

    fn slice(&self, from: usize, to: usize) -> &[Payload<S>] {
        &self.log[from - self.image.index..to - self.image.index]
    }

    fn rows(&self, from: usize, to: usize) -> Vec<(u64, &str)> {
        let entries = self.slice(from, to).iter();
        entries.map(|entry| (0, entry.0.as_str())).collect()
    }

    fn replace_from(&mut self, from: usize, entries: Vec<Payload<S>>) {
        assert!(from <= self.end(), "a gap before index {from}");
        if from < self.end() || !entries.is_empty() {
            self.log.truncate(from - self.image.index);
            self.log.extend(entries);
            self.changed_from = Some(self.changed_from.map_or(from, |old| old.min(from)));
            self.must_sync = true;
        }
    }

    /// Take from `prefix` what lies beyond the committed entries.
    fn adopt(&mut self, mut prefix: Prefix<S>) {
        let start = prefix.image.index;
        assert_eq!(
            start + prefix.entries.len(),
            self.compacted,
            "snapshot size"
        );
        if start > self.committed {
            (self.image, self.committed) = (prefix.image, start);
            (self.installed, self.must_sync, self.changed_from) = (true, true, None);
            self.log.clear();
        }
        if self.compacted > self.committed {
            let news = prefix.entries.split_off(self.committed - start);
            self.replace_from(self.committed, news);
        }
    }

    fn apply(&mut self, op: StorageOp<Payload<S>>) {
        match op {
            StorageOp::AppendEntry(entry) => self.replace_from(self.end(), vec![entry]),
            StorageOp::AppendEntries(entries) => self.replace_from(self.end(), entries),
            StorageOp::AppendOnPrefix(from, entries) => self.replace_from(from, entries),
            StorageOp::SetPromise(ballot) => {
                self.must_sync |= self.metadata.promise.replace(ballot) != Some(ballot);
            }
            StorageOp::SetAcceptedRound(ballot) => {
                self.must_sync |= self.metadata.accepted.replace(ballot) != Some(ballot);
            }
            // This alone is not worth an fsync, and is saved with the next write.
            StorageOp::SetDecidedIndex(index) => self.metadata.decided = index,
            StorageOp::Trim(index) | StorageOp::SetCompactedIdx(index) => self.compacted = index,
            StorageOp::SetSnapshot(Some(prefix)) => self.adopt(prefix),
            other => unreachable!("the host never causes {other:?}"),
        }
    }
}

/// A handle to the disk. The library owns one, and the node another.
#[derive(Clone)]
pub struct Store<const S: bool>(Rc<RefCell<Disk<S>>>);

impl<const S: bool> Store<S> {
    pub fn recover(start: &Start) -> Self {
        let (index, data) = (start.snapshot.index as usize, start.snapshot.data.clone());
        let mut metadata: Metadata = start.state();
        metadata.decided = metadata.decided.max(index);
        let log = start.log.iter().map(|record| Payload(record.data.clone()));
        Self(Rc::new(RefCell::new(Disk {
            metadata,
            image: Image { index, data },
            log: log.collect(),
            compacted: index,
            committed: index,
            ..Disk::default()
        })))
    }

    /// Replace the entries that `image` covers, after the library has compacted them.
    pub fn compact(&self, image: Image, out: &mut Effects) {
        let disk = &mut *self.0.borrow_mut();
        if image.index > disk.image.index {
            out.compact(image.index as u64, 0, &image.data);
            disk.log.drain(..image.index - disk.image.index);
            disk.image = image;
        }
    }

    /// Report the writes since the last call, and then the newly decided entries.
    pub fn report(&self, out: &mut Effects) {
        let disk = &mut *self.0.borrow_mut();
        if take(&mut disk.installed) {
            out.install(disk.image.index as u64, 0, &disk.image.data);
        }
        if let Some(from) = disk.changed_from.take() {
            out.append(from as u64 + 1, &disk.rows(from, disk.end()));
        }
        if take(&mut disk.must_sync) {
            let promise = disk.metadata.promise.unwrap_or_default();
            out.state(round(promise), promise.pid, &disk.metadata);
        }
        let (from, to) = (disk.committed, disk.metadata.decided);
        if from < to {
            out.commit(from as u64 + 1, &disk.rows(from, to));
            disk.committed = to;
        }
    }
}

impl<const S: bool> Storage<Payload<S>> for Store<S> {
    fn write_atomically(&mut self, ops: Vec<StorageOp<Payload<S>>>) -> StorageResult<()> {
        let mut disk = self.0.borrow_mut();
        ops.into_iter().for_each(|op| disk.apply(op));
        Ok(())
    }

    fn append_entry(&mut self, entry: Payload<S>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::AppendEntry(entry)])
    }

    fn append_entries(&mut self, entries: Vec<Payload<S>>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::AppendEntries(entries)])
    }

    fn append_on_prefix(&mut self, from: usize, entries: Vec<Payload<S>>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::AppendOnPrefix(from, entries)])
    }

    fn set_promise(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetPromise(ballot)])
    }

    fn set_decided_idx(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetDecidedIndex(index)])
    }

    fn set_accepted_round(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetAcceptedRound(ballot)])
    }

    fn set_stopsign(&mut self, sign: Option<StopSign>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetStopsign(sign)])
    }

    fn trim(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::Trim(index)])
    }

    fn set_compacted_idx(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetCompactedIdx(index)])
    }

    fn set_snapshot(&mut self, prefix: Option<Prefix<S>>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetSnapshot(prefix)])
    }

    /// The library calls this only to build snapshots, and the result ends at the stored decided
    /// index. That departs from the trait's contract to avoid the bug in tests/delta_snapshot.rs:
    /// before it merges a peer's delta, the library asks for its own entries up to the *new* index.
    fn get_entries(&self, from: usize, to: usize) -> StorageResult<Vec<Payload<S>>> {
        let disk = self.0.borrow();
        Ok(disk.slice(from, to.min(disk.metadata.decided)).to_vec())
    }

    fn get_suffix(&self, from: usize) -> StorageResult<Vec<Payload<S>>> {
        let disk = self.0.borrow();
        Ok(disk.slice(from.min(disk.end()), disk.end()).to_vec())
    }

    fn get_snapshot(&self) -> StorageResult<Option<Prefix<S>>> {
        let disk = self.0.borrow();
        Ok((disk.compacted > 0).then(|| Prefix {
            image: disk.image.clone(),
            entries: disk.slice(disk.image.index, disk.compacted).to_vec(),
        }))
    }

    fn get_log_len(&self) -> StorageResult<usize> {
        let disk = self.0.borrow();
        Ok(disk.end() - disk.compacted)
    }

    fn get_compacted_idx(&self) -> StorageResult<usize> {
        Ok(self.0.borrow().compacted)
    }

    fn get_decided_idx(&self) -> StorageResult<usize> {
        Ok(self.0.borrow().metadata.decided)
    }

    fn get_promise(&self) -> StorageResult<Option<Ballot>> {
        Ok(self.0.borrow().metadata.promise)
    }

    fn get_accepted_round(&self) -> StorageResult<Option<Ballot>> {
        Ok(self.0.borrow().metadata.accepted)
    }

    fn get_stopsign(&self) -> StorageResult<Option<StopSign>> {
        Ok(None)
    }
}
