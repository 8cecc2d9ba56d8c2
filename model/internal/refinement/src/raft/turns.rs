//! Converts the turns that the stories and the models with the server's options report into turns
//! of the mapping.

use super::mapping::{Command, Event, Mapping, Memory, Run};
use anyhow::{Context, Result, bail};
use ringleader_core::group::script::{Cause, Turn};

/// Takes the abstract actions that account for a turn.
pub(super) fn follow<C: Command>(
    mapping: &mut Mapping,
    run: &mut Run,
    turn: Turn<C>,
) -> Result<()> {
    let Turn { cause, replica, now, effects, sent, .. } = turn;
    let account = || {
        let mut turn = mapping.turn(run, replica.id(), Memory::of(&replica, now));
        match cause {
            Cause::Start(disk) => turn.restart(&disk.map(&mut C::number))?,
            Cause::Sync(writes) => (0..writes).try_for_each(|_| turn.event(Event::Synced))?,
            Cause::Input(input) => turn.input(&input)?,
            Cause::Time => {}
            other => bail!("the mapping does not know {other:?}"),
        }
        effects.into_iter().try_for_each(|effect| turn.effect(effect))?;
        turn.finish(&sent)?;
        run.check_vote(replica.id(), replica.vote())
    };
    account().with_context(|| format!("at replica {}", replica.id().0))
}
