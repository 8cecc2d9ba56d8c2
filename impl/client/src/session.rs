//! A session, whose eventually consistent reads never go back in time.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ringleader_api::session::{self, POSITIONS_MAX};

/// Holds a session token. A client with a session sends the token with each request, and takes the
/// next token from the answer. The client's reads then reflect everything that the session has
/// written or read, at any node or router of the same cluster.
///
/// Clones are the same session, and several clients may share one.
///
/// ```no_run
/// use ringleader_client::{Cluster, Session};
/// use std::time::Duration;
///
/// let session = Session::new();
/// let nodes = [8000, 8001, 8002].map(|port| ([127, 0, 0, 1], port).into());
/// let cluster = Cluster::new(nodes, Duration::from_secs(5)).with_session(session.clone());
/// // Another process can go on from here.
/// let resumed = Session::resume(&session.token());
/// ```
#[derive(Clone, Debug)]
pub struct Session(Arc<Mutex<String>>);

impl Default for Session {
    fn default() -> Self {
        Self::new()
    }
}

impl Session {
    /// Creates a new session, which has not read or written anything.
    #[must_use]
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(session::NEW.to_owned())))
    }

    /// Resumes a session from a token.
    ///
    /// # Errors
    /// When the token is damaged.
    pub fn resume(token: &str) -> io::Result<Self> {
        if token != session::NEW {
            let invalid = |it: ringleader_api::ApiError| {
                io::Error::new(io::ErrorKind::InvalidInput, it.message())
            };
            session::decode(token).map_err(invalid)?;
        }
        Ok(Self(Arc::new(Mutex::new(token.to_owned()))))
    }

    /// The token, as the header `x-ringleader-session` carries it.
    #[must_use]
    pub fn token(&self) -> String {
        self.text().clone()
    }

    /// Updates the session with the token `answered`, from the answer to a request that carried the
    /// token `sent`. Returns `false` if the answer has no valid token.
    pub(crate) fn update(&self, sent: &str, answered: Option<&str>) -> bool {
        let Some(Ok((cluster, mut token))) = answered.map(session::decode) else { return false };
        let mut text = self.text();
        // If another request has updated the token in the meantime, merge the two tokens.
        if *text != sent
            && let Ok((_, current)) = session::decode(&text)
        {
            token.join(&current, POSITIONS_MAX);
        }
        *text = session::encode(cluster, &token);
        true
    }

    fn text(&self) -> MutexGuard<'_, String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_api::session::SessionToken;

    #[test]
    fn answers_to_concurrent_requests_both_count_and_a_later_request_replaces_the_token() {
        let text = |table| session::encode(1, &SessionToken::untracking(table));
        let untracked = |it: &Session| session::decode(&it.token()).unwrap().1.parts().1;
        let session = Session::new();
        assert!(session.update("new", Some(&text(0))) && session.update("new", Some(&text(1))));
        assert_eq!(untracked(&Session::resume(&session.token()).unwrap()), 0b11);
        assert!(session.update(&session.token(), Some(&text(2))));
        assert!(!session.update(&session.token(), Some("x")) && Session::resume("x").is_err());
        assert_eq!(untracked(&session), 0b100);
    }
}
