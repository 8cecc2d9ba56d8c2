//! Replays the model `admit-leases`, in which routers crash and their grants are delayed,
//! duplicated or lost.

use super::{Call, Frozen, Router, advanced, ahead, alone, answer, granted, replay};
use crate::{Admission, encode};
use bytes::Bytes;
use ringleader_database_models::admission::at;
use ringleader_database_models::admission::leases::{Action, LEASE_LIMIT, Routers, State};
use ringleader_engine::generate::{Implementation, same};
use std::rc::Rc;
use std::time::Duration;

const TABLE: u128 = 1;

struct Served {
    second: u64,
    server: Rc<Admission>,
    /// Each router, with the answer that is on its way to it.
    routers: Vec<(Router, Option<(Call, Bytes)>)>,
    admitted: u64,
}

impl Implementation<Routers> for Served {
    fn step(&mut self, action: &Action) -> Result<(), String> {
        let now = at(self.second);
        match *action {
            Action::Request { router } => {
                self.admitted += u64::from(self.routers[router].0.request(now));
            }
            Action::ServerAnswers { router } => {
                let (router, on_its_way) = &mut self.routers[router];
                let call = router.next_call()?;
                let answer = encode(&answer(&self.server, ahead(now), &call)?);
                *on_its_way = Some((call, answer));
            }
            // A node drops a duplicate answer to a call, so the answer is delivered only once.
            Action::GrantArrives { router } => {
                let (router, on_its_way) = &mut self.routers[router];
                if let Some((call, answer)) = on_its_way.take() {
                    router.receive(now, call, answer);
                }
            }
            Action::TimesOut { router } => {
                let (router, _) = &mut self.routers[router];
                router.run(now, async |_, _| tokio::time::sleep(Duration::from_mins(1)).await);
                router.calls.clear();
            }
            Action::Crashes { router } => {
                let restarted =
                    Router::new(&self.routers[router].0.admission, TABLE, LEASE_LIMIT, None);
                self.routers[router] = (restarted, None);
            }
            Action::SecondPasses => self.second += 1,
        }
        Ok(())
    }

    fn compare(&self, state: &State) -> Result<(), String> {
        let now = at(self.second);
        same("the admitted requests", &self.admitted, &state.admitted)?;
        same("the granted tokens", &granted(&self.server, TABLE), &state.budget.granted())?;
        let mut pairs = self.routers.iter().zip(&state.leases);
        pairs.try_for_each(|((ours, _), lease)| {
            same("a lease", &ours.lease(now), &advanced(lease, now))
        })
    }
}

#[test]
fn routers_follow_every_edge_of_the_lease_model() {
    let node = Frozen::start();
    let bystander = node.bystander();
    let model = Routers { count: 2, asks: 3, seconds: 1 };
    let router = || (Router::new(&bystander, TABLE, LEASE_LIMIT, None), None);
    replay(&model, 10_801, |state| Served {
        second: 0,
        server: node.admission(alone(), &[(TABLE, state.budget.plan())]),
        routers: state.leases.iter().map(|_| router()).collect(),
        admitted: 0,
    });
}
