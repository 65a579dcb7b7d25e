//! The request loop, with a node that only counts its ticks.

use host_common::{Effects, Input, Node, serve};
use serde_json::{Value, json};

struct Counter(u64);

impl Node for Counter {
    fn step(&mut self, input: Input, _: u64, out: &mut Effects) {
        match input {
            Input::Tick => self.0 += 1,
            Input::Propose { payload } => panic!("cannot append {payload}"),
            _ => {}
        }
        out.readable("ticks", self.0);
    }
}

fn start(node: u64, state: &str) -> Value {
    json!({"op": "start", "node": node, "seed": 1, "start": {
        "me": 0, "size": 3, "incarnation": 0, "campaign": false, "options": {}, "state": state,
        "election_ticks": 10, "heartbeat_ticks": 1, "retry_ticks": 5,
        "snapshot": {"index": 0, "term": 0, "data": ""}, "log": [],
    }})
}

fn replies(requests: &[Value]) -> Vec<Value> {
    let input: String = requests.iter().map(|each| format!("{each}\n")).collect();
    let mut output = vec![];
    serve(
        "{\n\"protocol\": 1\n}",
        |start, _| Box::new(Counter(start.state())),
        input.as_bytes(),
        &mut output,
    )
    .unwrap();
    let text = String::from_utf8(output).unwrap();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

#[test]
fn the_description_is_one_line() {
    let hello = json!({"op": "hello", "protocol": 1});
    assert_eq!(replies(&[hello]), [json!({"protocol": 1})]);
}

#[test]
fn a_panic_fails_only_its_own_request() {
    let found = replies(&[
        start(1, ""),
        start(2, "7"),
        json!({"op": "propose", "node": 1, "payload": "x"}),
        json!({"op": "tick", "node": 2, "unknown": true}),
    ]);
    assert_eq!(found[2], json!([["error", "cannot append x"]]));
    assert_eq!(found[3], json!([["readable", "ticks", 8]]));
}

#[test]
fn a_dropped_node_is_gone() {
    let found = replies(&[start(1, ""), json!({"op": "tick", "node": 1, "drop": [1]})]);
    assert_eq!(found[1], json!([["error", "unknown node"]]));
}
