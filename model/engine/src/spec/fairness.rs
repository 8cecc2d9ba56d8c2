//! What a liveness check may assume about an action.

use crate::search::fingerprint::{Width, of_value};
use std::hash::{Hash, Hasher};

/// The assumption under which an action is taken, as in TLA+.
///
/// Actions with equal keys form one class, which is *enabled* where one of them would change the state, and
/// *taken* when one of them does. Pass the action itself to make it a class of its own. Keys of different types are
/// never equal, except that a reference counts as what it refers to, and a `String` as a `str`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fairness(pub(super) u64);

const FAIR: u64 = 1;
const STRONG: u64 = 2;

impl Fairness {
    /// The action may never happen. Use it for faults and for client requests.
    pub const NONE: Self = Self(0);

    /// The class of all actions of a model that says nothing about fairness.
    pub(super) const PROGRESS: Self = Self(FAIR);

    /// A class that stays enabled is eventually taken. Use it for timers and local steps.
    #[must_use]
    pub fn weak(key: impl Hash) -> Self {
        Self(class_of(&key) & !STRONG | FAIR)
    }

    /// A class that is enabled again and again is eventually taken. Use it for the delivery of a message that
    /// may be lost, but is sent again.
    #[must_use]
    pub fn strong(key: impl Hash) -> Self {
        Self(class_of(&key) | STRONG | FAIR)
    }

    pub(super) fn is_strong(self) -> bool {
        self.0 & STRONG != 0
    }
}

/// The number of a key's class. `Hash` alone gives one number to `0_u8`, `false` and the first variant of any enum.
fn class_of<K: Hash>(key: &K) -> u64 {
    of_value(&(TypeName(std::any::type_name::<K>()), key), Width::Narrow).0[0]
}

/// The name of a type, which hashes like the name of its borrowed form.
struct TypeName(&'static str);

impl Hash for TypeName {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut rest = self.0.as_bytes();
        while let [first, others @ ..] = rest {
            rest = match first {
                b'&' => others.strip_prefix(b"mut ").unwrap_or(others),
                b'a' if let Some(after) = rest.strip_prefix(b"alloc::string::String") => {
                    b"str".iter().for_each(|&byte| hasher.write_u8(byte));
                    after
                }
                _ => {
                    hasher.write_u8(*first);
                    others
                }
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Hash)]
    enum Timer {
        Retry,
    }

    #[derive(Hash)]
    enum Request {
        Read,
    }

    #[test]
    fn keys_of_different_types_form_different_classes() {
        assert_ne!(Fairness::weak(Timer::Retry), Fairness::weak(Request::Read));
        assert_ne!(Fairness::strong(0_u8), Fairness::strong(false));
        assert_ne!(Fairness::weak((1_u8, ())), Fairness::weak(1_usize));
        let (borrowed, owned) = (("timer", &Timer::Retry), ("timer".to_owned(), Timer::Retry));
        assert_eq!(Fairness::weak(borrowed), Fairness::weak(owned));
    }
}
