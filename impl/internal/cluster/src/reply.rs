//! The parts that all replies of the operator routes share: the version, the outcome and the refusal.
//!
//! Each reply has one type, which the route writes and the commands read. A command may talk to a
//! node of another release, so a type that a command reads ignores unknown members, has defaults for
//! missing members, and declares its enums with `open_enum!`.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Declares an enum whose variants are strings in JSON. The enum gets the extra variant `Other`,
/// which keeps a string that this release does not know. The default is `Other` with an empty
/// string.
#[macro_export]
macro_rules! open_enum {
    (
        $(#[$attribute:meta])*
        $visibility:vis enum $name:ident {
            $($(#[$variant_attribute:meta])* $variant:ident = $text:literal,)+
        }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        #[serde(from = "String", into = "String")]
        $visibility enum $name {
            $($(#[$variant_attribute])* $variant,)+
            /// A value that this release does not know.
            Other(String),
        }

        impl Default for $name {
            fn default() -> Self {
                Self::Other(String::new())
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                match text.as_str() {
                    $($text => Self::$variant,)+
                    _ => Self::Other(text),
                }
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.to_string()
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self {
                    $(Self::$variant => $text,)+
                    Self::Other(text) => text,
                })
            }
        }
    };
}

open_enum! {
    /// The result of a request for a change.
    pub enum Outcome {
        Done = "done",
        /// The change has started, and continues after the reply.
        Begun = "begun",
        /// The reply describes the change, and nothing was changed.
        Planned = "planned",
        NotNeeded = "not needed",
        Refused = "refused",
        NotUnderstood = "not understood",
        /// The change may or may not take effect.
        Unknown = "unknown",
    }
}

/// The reply to a request that was refused or has failed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Refused {
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<Outcome>,
    /// The reason. It is missing only if the node does not know the route.
    pub reason: Option<String>,
}

impl Refused {
    pub fn new(reason: impl Into<String>) -> Self {
        Self { outcome: None, reason: Some(reason.into()) }
    }

    pub fn with_outcome(outcome: Outcome, reason: impl Into<String>) -> Self {
        Self { outcome: Some(outcome), ..Self::new(reason) }
    }
}

/// Returns the JSON document of a reply: the reply's members, and the member `version`.
pub fn document(reply: &impl Serialize) -> Value {
    let mut document = serde_json::to_value(reply).expect("numbers and names are JSON");
    document["version"] = 1.into();
    document
}

/// Returns the JSON document of a reply as the body of a response.
pub fn body(reply: &impl Serialize) -> String {
    document(reply).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_an_outcome_only_if_one_is_given() {
        assert_eq!(body(&Refused::new("no")), r#"{"reason":"no","version":1}"#);
        assert_eq!(
            body(&Refused::with_outcome(Outcome::NotNeeded, "no")),
            r#"{"outcome":"not needed","reason":"no","version":1}"#
        );
    }

    #[test]
    fn the_reply_of_another_release_is_readable() {
        let read: Refused = serde_json::from_str(r#"{"outcome":"queued","place":3}"#).unwrap();
        assert_eq!(read.outcome.unwrap().to_string(), "queued");
        assert_eq!(read.reason, None);
    }
}
