//! The calls of a [`Round`].
//!
//! All regions exchange marks before the round and after it. The second exchange shows that none has gone back
//! meanwhile, and each then holds a mark that its peer contradicts if it ever loses a write from before the floor.

use super::{Call, End, Next, Reply};
use crate::global::{MemberId, Progress, Roll, Round, View};
use crate::history::Era;
use alloc::vec::Vec;

/// The call whose reply the turn waits for. The replicas in a stage have yet to be asked, the last one first.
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
    /// The eras of all regions before the round. A region of an earlier release has none.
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
                // A round does not read these, so they need not tell the states of a model apart.
                let (copied, drained) = Default::default();
                self.seal(left, roll, Some(Progress { copied, drained, ..all }))
            }
            // A failure keeps the time, because each new one would have to be sealed.
            (Stage::Rereading | Stage::Sealing(..), _) => Next::Call(Call::Pause),
            _ => Next::End(End::Failed),
        }
    }

    fn call(&mut self, call: Call, stage: Stage) -> Next {
        self.stage = stage;
        Next::Call(call)
    }

    /// Begins the first exchange of marks, or a survey. A region surveys itself last.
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
