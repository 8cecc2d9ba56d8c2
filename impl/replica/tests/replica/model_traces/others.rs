//! Replays the model runs of the quorum register on a machine whose values are byte strings.
//! Messages and durable states are encoded and decoded on the way.

use super::{RUNS, STEPS, bytes};
use ringleader_catalog::protocols::Entry;
use ringleader_catalog::protocols::quorum::catalog;
use ringleader_core::ids::Tick;
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_protocols::leaderless::quorum::{self, Quorum};
use ringleader_wire::{Command, codec};
use ringleader_world::check::walk::walk;
use ringleader_world::node::Call;
use ringleader_world::protocol::Bounded;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A byte-string value that deserializes from a model's value and has the same `Debug` output.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(from = "u8")]
struct Value(Command);

impl From<u8> for Value {
    fn from(value: u8) -> Self {
        Self(bytes(value))
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_bytes()[0].fmt(f)
    }
}

fn recoded<T: DeserializeOwned>(value: &impl Serialize) -> T {
    codec::decode(&codec::encode(value, 1 << 16).unwrap(), 1 << 16).unwrap()
}

/// Replays the runs of a model, whose machine is `A`, on the machine `B`.
fn again<A, B>(entry: &Entry<impl Bounded<Machine = A>>, asked: fn(A::Request) -> B::Request)
where
    A: Machine<Message: Serialize, Durable: Serialize>,
    B: Machine<Config = A::Config, Timer = A::Timer, Told = A::Told>,
    B::Message: DeserializeOwned,
    B::Durable: DeserializeOwned,
    Effect<A>: fmt::Debug,
    Effect<B>: fmt::Debug,
{
    let (world, mut machines, mut count) = (entry.world_with_names(), BTreeMap::new(), 0);
    for (id, call) in (0..RUNS).flat_map(|seed| walk(&world, seed, STEPS)) {
        let mut happened = Effects::new();
        let expected = match call {
            Call::Recover { disk, checkpointed, wiped, effects } => {
                let disk = Recovered { durable: recoded(&disk), checkpointed, wiped };
                let config = world.protocol().config(id);
                machines.insert(id, B::recover(&config, disk, Tick(0), &mut happened));
                effects
            }
            Call::Step { now, input, effects } => {
                let input = match input {
                    Input::Timer(timer) => Input::Timer(timer),
                    Input::Receive { from, message } => {
                        Input::Receive { from, message: recoded(&message) }
                    }
                    Input::Request { id, request } => {
                        Input::Request { id, request: asked(request) }
                    }
                    Input::Persisted(io) => Input::Persisted(io),
                    Input::Told(told) => Input::Told(told),
                };
                machines.get_mut(&id).unwrap().step(now, input, &mut happened);
                effects
            }
            Call::Rebase { now, io } => {
                machines.get_mut(&id).unwrap().rebase(now, io);
                continue;
            }
        };
        assert_eq!(format!("{:?}", happened.as_slice()), format!("{expected:?}"), "{}", entry.name);
        count += expected.len() as u64;
    }
    assert!(count > RUNS * 4, "{}: {count} effects in {RUNS} runs say little", entry.name);
}

#[test]
fn the_register_with_n_copies() {
    use quorum::Request::{Read, Write};
    let all = [catalog::quick(), catalog::standard(), catalog::refuted()];
    for entry in all.iter().flatten() {
        again::<_, Quorum<Value>>(entry, |request| match request {
            Write { value, w, order } => Write { value: value.into(), w, order },
            Read { r, repair } => Read { r, repair },
        });
    }
}
