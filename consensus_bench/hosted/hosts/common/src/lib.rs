//! The host protocol (docs/internals/host-protocol.md): its requests, its effects, and the loop that serves them.

mod effects;
mod requests;

use std::any::Any;
use std::collections::HashMap;
use std::io::{self, BufRead, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use effects::{Effects, Packet};
use requests::Request;
pub use requests::{Input, Record, Start};
use serde_json::Value;

/// One replica's instance of a library.
pub trait Node {
    /// Pass one input to the library, and add the resulting effects to `out`.
    fn step(&mut self, input: Input, seed: u64, out: &mut Effects);
}

/// Creates a node from its disk and a seed. The node's first input is then [`Input::Start`].
pub type Factory = fn(&Start, u64) -> Box<dyn Node>;

/// Answer each line of `input` with one line of `output`. `description` is the JSON reply to `hello`.
///
/// A panic in a node becomes an `error` effect, and the other nodes carry on.
pub fn serve(
    description: &str,
    create: Factory,
    input: impl BufRead,
    mut output: impl Write,
) -> io::Result<()> {
    let mut nodes = HashMap::new();
    for line in input.lines() {
        let request: Request = serde_json::from_str(&line?)?;
        let mut reply = if let Input::Hello = request.input {
            serde_json::to_vec(&serde_json::from_str::<Value>(description)?)?
        } else {
            let step = AssertUnwindSafe(|| dispatch(&mut nodes, create, request));
            serde_json::to_vec(&catch_unwind(step).unwrap_or_else(report))?
        };
        reply.push(b'\n');
        output.write_all(&reply)?;
        output.flush()?;
    }
    Ok(())
}

fn dispatch(nodes: &mut HashMap<u64, Box<dyn Node>>, create: Factory, request: Request) -> Effects {
    for number in &request.drop {
        nodes.remove(number);
    }
    if let Input::Start { start } = &request.input {
        nodes.insert(request.node, create(start, request.seed));
    }
    let node = nodes.get_mut(&request.node).expect("unknown node");
    let mut out = Effects::default();
    node.step(request.input, request.seed, &mut out);
    out
}

fn report(panic: Box<dyn Any + Send>) -> Effects {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let literal = panic.downcast_ref::<&str>().copied();
    let mut out = Effects::default();
    out.error(formatted.or(literal).unwrap_or("panic"));
    out
}
