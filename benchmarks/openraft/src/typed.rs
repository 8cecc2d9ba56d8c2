//! The benchmark's map as a typed machine, in one group or in many.

use crate::state::SNAPSHOTS;
use crate::{Cluster, Run, Workload};
use ringleader_node::embed::typed::{Context, Member, StateMachine};
use ringleader_node::embed::{BoxError, Config, Halt, Host, Report};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

const GROUPS: usize = 100;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Map(BTreeMap<u64, ByteBuf>);

#[derive(Serialize, Deserialize)]
pub(crate) struct Put {
    key: u64,
    value: ByteBuf,
}

impl Put {
    pub(crate) fn of(mut command: Vec<u8>) -> Self {
        let key = u64::from_be_bytes(*command.first_chunk().expect("the clients send a key"));
        command.drain(..8);
        Self { key, value: command.into() }
    }
}

impl StateMachine for Map {
    type Command = Put;
    type Answer = usize;
    type Query = ();
    type Reply = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, Self>, put: Put) -> Result<usize, Halt> {
        Ok(self.0.insert(put.key, put.value).map_or(0, |old| old.len()))
    }

    fn query(&self, (): ()) {}

    /// Only counts the snapshot.
    fn freeze(&self) -> Option<Self> {
        SNAPSHOTS.fetch_add(1, Relaxed);
        None
    }
}

/// The handles that clients call, and the other processes' handles.
pub(crate) struct Typed(Vec<Member<Map>>, Vec<Member<Map>>, Vec<Host>);

impl Cluster for Typed {
    const NAME: &str = "Ringleader";

    async fn start(directory: &Path, addresses: &[String], run: Run) -> Result<Self, BoxError> {
        let (mut called, mut others, mut hosts) = (Vec::new(), Vec::new(), Vec::new());
        for id in 0..3 {
            let mut config =
                Config::new("benchmark", addresses, id, directory.join(id.to_string()));
            if run.workload == Workload::Groups {
                config = config.kind("map", Map::default);
                config.init()?;
                hosts.push(Host::start(config)?);
                continue;
            }
            if let (Some(bytes), _) = run.snapshot_interval() {
                config = config.snapshot_interval(bytes);
            }
            config.init()?;
            if id == 0 { &mut called } else { &mut others }
                .push(Member::start(config, Map::default())?);
        }
        if let Some(first) = called.first() {
            first.transfer_leadership(0).await?;
            first.wait_for(Report::is_leader).await?;
        }
        // Each group is called on the host that leads it.
        for number in (0..GROUPS).filter(|_| !hosts.is_empty()) {
            let group = hosts[number % 3].create::<Map>(number.to_string(), 0..3).await?;
            group.transfer_leadership(number as u64 % 3).await?;
            group.wait_for(Report::is_leader).await?;
            called.push(group);
        }
        Ok(Self(called, others, hosts))
    }

    async fn write(&self, command: Vec<u8>) -> Result<(), BoxError> {
        let put = Put::of(command);
        Ok(self.0[usize::try_from(put.key)? % self.0.len()].apply(&put).await.map(drop)?)
    }

    fn term(&self) -> u64 {
        self.0.iter().map(|it| it.report().term).sum()
    }

    async fn stop(&self) -> Result<(), BoxError> {
        self.1.iter().try_for_each(|it| it.stop().wait())?;
        Ok(self.2.iter().try_for_each(|it| it.stop().wait())?)
    }
}
