//! What a host replies. Each method adds the effect of the same name.

use serde::Serialize;
use serde_json::{Value, json};

/// A message to another node. `size` is in bytes, without the `payloads` that `body` contains.
pub struct Packet<'a> {
    pub to: u64,
    pub kind: &'a str,
    pub term: u64,
    pub size: usize,
    pub body: String,
    pub payloads: Vec<&'a str>,
}

/// The effects of one request, in order.
#[derive(Default, Serialize)]
pub struct Effects(Vec<Value>);

impl Effects {
    /// If `synced`, the message waits until all earlier writes are durable.
    pub fn send(&mut self, p: Packet, synced: bool) {
        let effect = json!([
            "send", p.to, p.kind, p.term, p.size, p.body, p.payloads, synced
        ]);
        self.0.push(effect);
    }

    /// Write `metadata`. The highest promised ballot is (`round`, `owner`).
    pub fn state(&mut self, round: u64, owner: u64, metadata: &impl Serialize) {
        let text = json!(metadata).to_string();
        self.0.push(json!(["state", round, owner, text]));
    }

    /// Replace the log from position `first` on. A row is a term and a payload.
    pub fn append(&mut self, first: u64, rows: &[(u64, &str)]) {
        self.0.push(json!(["append", first, rows]));
    }

    pub fn commit(&mut self, first: u64, rows: &[(u64, &str)]) {
        self.0.push(json!(["commit", first, rows]));
    }

    pub fn compact(&mut self, position: u64, term: u64, data: &str) {
        self.0.push(json!(["compact", position, term, data]));
    }

    pub fn install(&mut self, position: u64, term: u64, data: &str) {
        self.0.push(json!(["install", position, term, data]));
    }

    pub fn sync(&mut self) {
        self.0.push(json!(["sync"]));
    }

    pub fn readable(&mut self, name: &str, position: u64) {
        self.0.push(json!(["readable", name, position]));
    }

    pub fn leader(&mut self, replica: Option<u64>) {
        let number = replica.map_or(json!(-1), Value::from);
        self.0.push(json!(["leader", number]));
    }

    pub fn note(&mut self, fact: &str) {
        self.0.push(json!(["note", fact]));
    }

    pub(crate) fn error(&mut self, text: &str) {
        self.0.push(json!(["error", text]));
    }
}
