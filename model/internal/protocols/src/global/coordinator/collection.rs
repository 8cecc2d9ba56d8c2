//! The turn that runs a [`Round`], so that old stamps can be deleted.
//!
//! All regions exchange history marks before and after the round. The second exchange shows that no
//! region was rolled back in between. It also leaves each region with a mark of each peer, which
//! the peer will contradict if it ever loses a write from before the floor.

use super::{Call, End, Next, Reply};
use crate::global::{MemberId, Progress, Roll, Round, View};
use crate::history::Era;
use alloc::vec::Vec;

/// The call whose reply the turn waits for. A stage's list holds the replicas that have yet to be
/// asked, and they are taken from its end.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Pausing,
    Rereading,
    Vouching(Vec<MemberId>, Vec<Era>),
    Sealing(Vec<MemberId>, Roll, Option<Progress>),
    Raising,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Collection {
    own: MemberId,
    round: Round,
    /// The eras of all regions before the round. A region that runs an earlier release reports no
    /// era.
    eras: Option<Vec<Era>>,
    stage: Stage,
}

impl Collection {
    pub(super) fn new(time: u64) -> Self {
        Self { own: MemberId(0), round: Round::new(time), eras: None, stage: Stage::Pausing }
    }

    pub(super) fn resume(&mut self, reply: Reply) -> Next {
        match (core::mem::replace(&mut self.stage, Stage::Pausing), reply) {
            (Stage::Pausing, Reply::Done) => self.call(Call::Reread, Stage::Rereading),
            (Stage::Rereading, Reply::View(view)) => self.begin(&view),
            (Stage::Rereading, Reply::Gone)
            | (Stage::Vouching(..), Reply::Vouched { is_comparing: true, .. })
            | (Stage::Raising, Reply::Done) => Next::End(End::Again),
            (Stage::Vouching(left, mut eras), Reply::Vouched { other, era, .. }) => {
                eras.extend([other.mark.era(), era]);
                self.vouch(left, eras)
            }
            (Stage::Vouching(left, eras), Reply::Unsupported) => self.vouch(left, eras),
            (Stage::Sealing(left, roll, all), Reply::Progress(progress)) => {
                let all = all.iter().fold(progress, Progress::and);
                // A round does not use these fields. Clear them, so that they do not create extra
                // states in a model.
                let (copied, drained) = Default::default();
                self.seal(left, roll, Some(Progress { copied, drained, ..all }))
            }
            // After a failure, retry with the same time, because a new time would have to be sealed
            // all over again.
            (Stage::Rereading | Stage::Sealing(..), _) => Next::Call(Call::Pause),
            _ => Next::End(End::Failed),
        }
    }

    fn call(&mut self, call: Call, stage: Stage) -> Next {
        self.stage = stage;
        Next::Call(call)
    }

    /// Begins the first exchange of marks or, once that is done, a survey of all regions. This
    /// region surveys itself last.
    fn begin(&mut self, view: &View) -> Next {
        self.own = view.own;
        let mut left = self.peers(&view.roll());
        if self.eras.is_none() {
            return self.vouch(left, Vec::new());
        }
        left.insert(0, view.own);
        self.seal(left, view.roll(), None)
    }

    fn peers(&self, roll: &Roll) -> Vec<MemberId> {
        roll.iter().filter(|it| *it.0 != self.own && !it.1).map(|it| *it.0).collect()
    }

    fn vouch(&mut self, mut left: Vec<MemberId>, eras: Vec<Era>) -> Next {
        if let Some(peer) = left.pop() {
            return self.call(Call::Vouch(peer), Stage::Vouching(left, eras));
        }
        match &self.eras {
            None => {
                self.eras = Some(eras);
                self.call(Call::Reread, Stage::Rereading)
            }
            Some(before) if *before == eras => {
                self.call(Call::RaiseFloor(self.round.time), Stage::Raising)
            }
            Some(_) => Next::End(End::Again),
        }
    }

    fn seal(&mut self, mut left: Vec<MemberId>, roll: Roll, all: Option<Progress>) -> Next {
        if let Some(member) = left.pop() {
            return self.call(Call::Seal(member, self.round.time), Stage::Sealing(left, roll, all));
        }
        if all.is_some_and(|it| self.round.surveyed(&roll, &it)) {
            return self.vouch(self.peers(&roll), Vec::new());
        }
        Next::Call(Call::Pause)
    }
}
