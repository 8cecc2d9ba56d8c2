//! The access keys with which clients may sign, from a file in the format of `~/.aws/credentials`.
//!
//! ```text
//! [default]
//! aws_access_key_id = AKIDEXAMPLE
//! aws_secret_access_key = wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY
//! aws_session_token = optional; a request must then carry it
//! ```
//!
//! If botocore gets a key from a profile, this parser gets the same key, secret and token from it.
//! Other settings, such as `region`, are ignored. The following differences from botocore are
//! deliberate:
//!
//! * A profile with an empty key or secret is skipped with a warning, like one that lacks either.
//! * A complete `[DEFAULT]` counts as a profile.

mod ini;
#[cfg(test)]
mod tests;

use ini::Section;
use std::collections::BTreeMap;
use std::fmt;

const KEY: &str = "aws_access_key_id";
const SECRET: &str = "aws_secret_access_key";

/// The settings that hold a session token, in order of precedence.
const TOKENS: [&str; 2] = ["aws_security_token", "aws_session_token"];

/// The section whose settings every profile inherits. It is distinct from the profile `default`.
const DEFAULTS: &str = "DEFAULT";

/// The access keys that may sign requests, with their secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The secrets of each access key. There may be several, because two profiles may give one
    /// access key different secrets or tokens.
    keys: BTreeMap<String, Vec<Secret>>,
    /// The name, the access key and the secret of each profile, in the order of the file.
    profiles: Vec<(String, String, Secret)>,
}

/// The secret and the optional session token of an access key. They are never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    pub secret_key: String,
    pub session_token: Option<String>,
}

/// Shows the keys but not their secrets.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.keys.keys()).finish()
    }
}

impl Credentials {
    /// Reads the text of a credentials file, and logs a warning for each profile that looks like a mistake.
    ///
    /// # Errors
    /// Fails if a line is malformed or the file has no key. The message names the line or the
    /// profile.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (credentials, warnings) = Self::parse_with_warnings(text)?;
        for warning in warnings {
            tracing::warn!("credentials: {warning}");
        }
        Ok(credentials)
    }

    fn parse_with_warnings(text: &str) -> Result<(Self, Vec<String>), String> {
        let (credentials, warnings) = Self::read(text)?;
        if credentials.keys.is_empty() {
            let none = || format!("no section has {KEY} and {SECRET}");
            return Err(warnings.into_iter().next().unwrap_or_else(none));
        }
        Ok((credentials, warnings))
    }

    fn read(text: &str) -> Result<(Self, Vec<String>), String> {
        let sections = ini::parse(text)?;
        let (mut credentials, mut warnings) = (Self::default(), Vec::new());
        let (defaults, profiles): (Vec<_>, Vec<_>) =
            sections.iter().partition(|it| it.name == DEFAULTS);
        for section in profiles.iter().chain(&defaults) {
            let name = section.name.trim();
            if swallows_a_credential(section) {
                warnings.push(format!(
                    "in profile {name:?}, a credential is indented deeper than the setting above it, \
                     so it is read as part of that setting's value"
                ));
            }
            let get = |setting: &str| {
                std::iter::once(section).chain(defaults.iter().rev()).find_map(|it| it.get(setting))
            };
            if [KEY, SECRET].into_iter().filter_map(get).any(has_quotes_or_a_comment) {
                warnings.push(format!(
                    "in profile {name:?}, quotes or a comment are read as part of the key or the secret"
                ));
            }
            let non_empty = |value: Option<&str>| value.filter(|it| !it.is_empty()).map(Into::into);
            match (non_empty(get(KEY)), non_empty(get(SECRET))) {
                (Some(key), _)
                    if section.name == DEFAULTS && credentials.keys.contains_key(&key) => {}
                (Some(key), Some(secret_key)) => {
                    let session_token = non_empty(TOKENS.into_iter().find_map(get));
                    credentials.add(name, key, Secret { secret_key, session_token });
                }
                (None, None) => {}
                _ if section.name == DEFAULTS => {}
                (None, _) => warnings.push(format!("profile {name:?} has a secret but no {KEY}")),
                (_, None) => warnings.push(format!("profile {name:?} has a key but no {SECRET}")),
            }
        }
        Ok((credentials, warnings))
    }

    fn add(&mut self, profile: &str, key: String, secret: Secret) {
        let secrets = self.keys.entry(key.clone()).or_default();
        if !secrets.contains(&secret) {
            secrets.push(secret.clone());
        }
        self.profiles.push((profile.to_owned(), key, secret));
    }

    /// Returns the secrets of an access key.
    pub(crate) fn find(&self, access_key: &str) -> &[Secret] {
        self.keys.get(access_key).map_or(&[], Vec::as_slice)
    }

    /// Returns the access key and the secret of the named profile.
    pub fn profile(&self, name: &str) -> Option<(&str, &Secret)> {
        let (_, key, secret) = self.profiles.iter().find(|(its, ..)| its == name)?;
        Some((key, secret))
    }

    /// Returns the access key and the secret of the first complete profile in the file.
    pub fn first(&self) -> Option<(&str, &Secret)> {
        self.profile(&self.profiles.first()?.0)
    }
}

fn has_quotes_or_a_comment(value: &str) -> bool {
    value.starts_with(['"', '\''])
        || value.split_whitespace().skip(1).any(|it| it.starts_with(['#', ';']))
}

/// Returns whether a continuation line looks like the setting of a key, a secret or a token.
fn swallows_a_credential(section: &Section<'_>) -> bool {
    let mut continuations = section.settings.iter().flat_map(|(_, value)| value.lines().skip(1));
    let names = [KEY, SECRET, TOKENS[0], TOKENS[1]];
    continuations.any(|line| names.iter().any(|name| line.to_lowercase().starts_with(name)))
}
