//! Issues the access keys of users. A key's secret is derived from its id and from
//! `access_secret_file`, so the cluster does not store any secrets.
//!
//! ```text
//! id     = "RLAK", 4 characters that name the access secret, 12 random characters
//! secret = base64(hmac(access secret, id)[..30])
//! ```

use super::credentials::Secret;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ring::hmac;
use ringleader_system::Random;

const PREFIX: &str = "RLAK";
const ID_LENGTH: usize = 20;
const SECRET_LENGTH_MIN: usize = 32;

/// The access secrets, each with the prefix of the ids that it issues. New keys are issued with the
/// first secret.
#[derive(Default)]
pub struct Issuer(Vec<(String, hmac::Key)>);

/// Returns whether an access key has the form of a user's key. Such a key never gets the
/// permissions of the credentials file.
pub fn is_issued(id: &str) -> bool {
    id.len() == ID_LENGTH && id.starts_with(PREFIX)
}

/// Maps each byte to one letter or digit.
pub fn letters(bytes: &[u8]) -> String {
    bytes
        .iter()
        .map(|it| char::from(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[usize::from(it % 32)]))
        .collect()
}

/// Returns the secrets in a file that has one secret per line.
pub fn secret_lines(text: &str) -> Result<Vec<&str>, String> {
    let lines = text.lines().map(str::trim);
    let lines: Vec<_> = lines.filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    if lines.is_empty() || lines.iter().any(|it| it.len() < SECRET_LENGTH_MIN) {
        return Err(format!("each line holds a secret of at least {SECRET_LENGTH_MIN} bytes"));
    }
    Ok(lines)
}

impl Issuer {
    pub fn parse(text: &str) -> Result<Self, String> {
        let named = |line: &str| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, line.as_bytes());
            (PREFIX.to_owned() + &letters(&hmac::sign(&key, b"name").as_ref()[..4]), key)
        };
        Ok(Self(secret_lines(text)?.into_iter().map(named).collect()))
    }

    /// Returns the id and the secret of a new key, or `None` if there is no access secret.
    pub fn issue(&self) -> Option<(String, String)> {
        let id = self.0.first()?.0.clone() + &letters(&Random::secret::<12>());
        let secret = self.secret(&id)?.secret_key;
        Some((id, secret))
    }

    pub(super) fn secret(&self, id: &str) -> Option<Secret> {
        let (_, key) = self.0.iter().find(|(start, _)| id.starts_with(start))?;
        let secret_key = BASE64_STANDARD.encode(&hmac::sign(key, id.as_bytes()).as_ref()[..30]);
        Some(Secret { secret_key, session_token: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_its_secret_while_its_line_is_in_the_file() {
        let (old, new) = ("o".repeat(32), "n".repeat(32));
        let secret = |file: &str| {
            Issuer::parse(file).unwrap().secret("RLAKSQR4EXAMPLEKEYID").map(|it| it.secret_key)
        };
        assert_eq!(
            secret(&format!("{new}\r\n\r\n{old}\r\n")).unwrap(),
            "lDzK9F1ElbU1oAEUVTfuqB8BnXwN1bhL5QIQ82e4"
        );
        assert_eq!(secret(&new), None);
        assert!(Issuer::parse("short").is_err());
    }
}
