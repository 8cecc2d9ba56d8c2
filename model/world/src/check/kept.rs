//! Finds the reductions of a protocol that its code contradicts, so that a check can do without them.
//!
//! [`Protocol::concerns`] and [`Protocol::tidy`] describe what the code ignores. A designer who changes the code should
//! get a verdict without changing them too, so a world keeps whatever random runs show to matter.

use super::forgetting;
use crate::world::World;
use crate::world::protocol::Protocol;
use ringleader_core::machine::Machine;
use ringleader_engine::spec::kind_of;
use std::mem::{Discriminant, discriminant};

type Message<P> = <<P as Protocol>::Machine as Machine>::Message;

/// A reduction that has proved wrong, with the step that shows it.
pub(super) enum Refusal<P: Protocol> {
    /// This message was forgotten, but still has an effect.
    Message(Message<P>, String),
    Tidy(String),
}

/// What a world keeps although its protocol would forget it.
#[derive(Clone)]
pub(crate) struct Kept<P: Protocol> {
    /// The kinds of messages that are kept. A kind that is listed twice is kept even when it is
    /// [outdated](Protocol::is_outdated).
    kinds: Vec<Discriminant<Message<P>>>,
    pub(crate) is_untidy: bool,
}

impl<P: Protocol> Default for Kept<P> {
    fn default() -> Self {
        Self { kinds: Vec::new(), is_untidy: false }
    }
}

impl<P: Protocol> Kept<P> {
    fn times(&self, message: &Message<P>) -> usize {
        self.kinds.iter().filter(|it| **it == discriminant(message)).count()
    }

    pub(crate) fn includes(
        &self,
        message: &Message<P>,
        is_outdated: impl FnOnce() -> bool,
    ) -> bool {
        match self.times(message) {
            0 => false,
            1 => !is_outdated(),
            _ => true,
        }
    }

    /// Audits the reductions of a world that keeps `self`. If one is wrong, returns what to keep instead, and a note
    /// for the report.
    ///
    /// # Errors
    ///
    /// If the world loses a message although it keeps all of that kind.
    pub(crate) fn more(&self, world: &World<P>) -> Result<Option<(Self, String)>, String> {
        let mut more = self.clone();
        let note = match forgetting::test(world) {
            Ok(()) => return Ok(None),
            Err(Refusal::Tidy(step)) => {
                more.is_untidy = true;
                format!("`tidy` is off, because this step depends on what it erases: {step}")
            }
            Err(Refusal::Message(message, step)) if self.times(&message) > 1 => {
                return Err(format!("the world loses a message that still has an effect: {step}"));
            }
            Err(Refusal::Message(message, step)) => {
                more.kinds.push(discriminant(&message));
                format!(
                    "more messages of the kind {} are kept, because `concerns`, `awaits` or `gist` drops one that still \
                     has an effect: {step}",
                    kind_of(&message)
                )
            }
        };
        Ok(Some((more, note)))
    }
}
