//! What the simulator sends to a host.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

#[derive(Deserialize)]
pub(crate) struct Request {
    #[serde(default)]
    pub node: u64,
    #[serde(default)]
    pub seed: u64,
    #[serde(default)]
    pub drop: Vec<u64>,
    #[serde(flatten)]
    pub input: Input,
}

/// A request's `op` with its fields. Replicas are numbered from 0, and log positions from 1.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum Input {
    Hello,
    Start { start: Box<Start> },
    Tick,
    Propose { payload: String },
    Message { from: u64, body: String },
    Durable,
    Read { name: String },
    Snapshot { position: u64, data: String },
    SnapshotStatus { to: u64, delivered: bool },
    Transfer { to: u64 },
}

/// A node's settings and the contents of its disk.
#[derive(Deserialize)]
pub struct Start {
    pub me: u64,
    pub size: u64,
    pub incarnation: u64,
    pub campaign: bool,
    pub election_ticks: u64,
    pub heartbeat_ticks: u64,
    pub retry_ticks: u64,
    options: Value,
    state: String,
    pub snapshot: Record,
    pub log: Vec<Record>,
}

impl Start {
    /// Decode the options that the host uses.
    pub fn options<T: DeserializeOwned>(&self) -> T {
        T::deserialize(&self.options).expect("the options match host.json")
    }

    /// Decode the metadata that [`crate::Effects::state`] wrote. An empty disk gives the default.
    pub fn state<T: DeserializeOwned + Default>(&self) -> T {
        match self.state.as_str() {
            "" => T::default(),
            text => serde_json::from_str(text).expect("the host wrote this state"),
        }
    }
}

/// A log entry, or a snapshot up to and including `index`.
#[derive(Deserialize)]
pub struct Record {
    pub index: u64,
    pub term: u64,
    pub data: String,
}
