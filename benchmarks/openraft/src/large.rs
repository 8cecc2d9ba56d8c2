//! Measures what ten snapshots of a large typed state in memory cost a cluster under load.

use ringleader_node::embed::typed::{Context, Member, StateMachine};
use ringleader_node::embed::{BoxError, Config, Halt, Report};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The state has this many values of this length, which is 200 MB.
const KEYS: u32 = 200_000;
const VALUE_BYTES: usize = 1000;
const CLIENTS: u32 = 16;

#[derive(Default, Serialize, Deserialize)]
struct Texts<const FREEZES: bool>(BTreeMap<u32, Arc<str>>);

impl<const FREEZES: bool> StateMachine for Texts<FREEZES> {
    type Command = (u32, String);
    type Answer = ();
    type Query = ();
    type Reply = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, Self>, (key, text): (u32, String)) -> Result<(), Halt> {
        self.0.insert(key, text.into());
        Ok(())
    }

    fn query(&self, (): ()) {}

    fn freeze(&self) -> Option<Self> {
        FREEZES.then(|| Self(self.0.clone()))
    }
}

async fn measure<const FREEZES: bool>() -> Result<(), BoxError> {
    let (directory, addresses) = (tempfile::tempdir()?, crate::free_addresses()?);
    let start = |id: u8| {
        let config = Config::new("large", &addresses, id, directory.path().join(id.to_string()));
        config.init()?;
        Member::start(config, Texts::<FREEZES>::default())
    };
    let members = (0..3).map(start).collect::<Result<Vec<_>, _>>()?;
    let (leader, text) = (members[0].waiting(), "x".repeat(VALUE_BYTES));
    leader.transfer_leadership(0).await?;
    let term = leader.wait_for(Report::is_leader).await?.term;
    let fill = (0..KEYS).map(|key| leader.apply(&(key, text.clone())));
    futures_util::future::try_join_all(fill).await?;
    let (is_over, longest, calls) = (Cell::new(false), Cell::new(Duration::ZERO), Cell::new(0));
    let client = async |_| {
        while !is_over.get() {
            let (sent, key) = (Instant::now(), calls.replace(calls.get() + 1) % KEYS);
            leader.apply(&(key, text.clone())).await?;
            longest.update(|it| it.max(sent.elapsed()));
        }
        Ok::<_, BoxError>(())
    };
    let snapshots = async {
        for _ in 0..10 {
            futures_util::future::try_join_all(members.iter().map(|it| it.take_snapshot())).await?;
        }
        is_over.set(true);
        Ok(())
    };
    let began = Instant::now();
    tokio::try_join!(futures_util::future::try_join_all((0..CLIENTS).map(client)), snapshots)?;
    let (took, elections) = (began.elapsed().as_secs_f64(), leader.report().term - term);
    let (rate, longest) = (f64::from(calls.get()) / took, longest.get().as_millis());
    println!(
        "| {} | {took:.0} | {rate:.0} | {longest} | {elections} |",
        if FREEZES { "Yes" } else { "No" }
    );
    Ok(())
}

pub(crate) async fn measure_all() -> Result<(), BoxError> {
    println!("| `freeze` | Seconds | Writes a second | Longest write, ms | Elections |");
    println!("|---|---|---|---|---|");
    measure::<false>().await?;
    measure::<true>().await
}
