//! The subcommands that a simulator runs as its processes. Each reads a configuration file and does what the
//! program does, but leaves signals and the limits of the process alone.
//!
//! This module is no part of the stable interface.

pub use ringleader_archive::bucket::{
    Bucket, Error as BucketError, Opener, Reply, substitute_buckets,
};
pub use ringleader_platform::exit::Failure;

use super::{backup, init, repair, router, serve};
use ringleader_node::{LocalBoxFuture, Node};
use ringleader_platform::auth::credentials::Secret;
use ringleader_platform::auth::signature;
use ringleader_platform::config::Flags;
use ringleader_platform::limits::CONNECTIONS_MAX;
use ringleader_platform::system::with_variable;
use ringleader_state::NodeState;
use serde_json::Value;
use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// The failure with which a node ends where the program would replace its own process.
pub const RESTARTS: &str = "this node has forgotten data, and restarts";

/// A running subcommand. It must be polled within a `LocalSet`.
pub type Command = LocalBoxFuture<Result<(), Failure>>;

/// Gets the node once it runs.
pub type Started = Box<dyn FnOnce(&Node<NodeState>)>;

/// `ringleader serve`. `stop` stands for SIGTERM.
#[must_use]
pub fn serve(
    config: PathBuf,
    bootstrap: bool,
    started: Started,
    stop: LocalBoxFuture<&'static str>,
) -> Command {
    Box::pin(async move {
        let arguments = serve::Arguments::new(config, bootstrap);
        let config = arguments.load()?;
        let ready = Box::new(|node: &Node<NodeState>| {
            started(node);
            Ok(stop)
        });
        match serve::serve(&arguments, &config, CONNECTIONS_MAX, ready).await? {
            serve::Ended::Stopped => Ok(()),
            serve::Ended::Outdated => Err(Failure::Storage(RESTARTS.to_owned())),
        }
    })
}

/// `ringleader init`.
#[must_use]
pub fn init(config: PathBuf, timeout_seconds: u64) -> Command {
    Box::pin(async move { init::init(&init::Arguments::new(config, timeout_seconds)).await })
}

/// `ringleader router`.
#[must_use]
pub fn router(config: PathBuf, stop: LocalBoxFuture<&'static str>) -> Command {
    Box::pin(async move {
        let arguments = router::Arguments::new(config);
        router::route(
            &arguments,
            router::configuration(&arguments)?,
            CONNECTIONS_MAX,
            Box::new(|| Ok(stop)),
        )
        .await
    })
}

/// `ringleader repair`.
#[must_use]
pub fn repair(config: PathBuf, wait: Duration) -> Command {
    Box::pin(async move { repair::repair(&repair::load(&config, &Flags::default())?, wait).await })
}

/// Stands for the node and the terminal of a command that an operator runs.
pub trait Console {
    /// The id of the node's cluster.
    fn cluster(&self) -> Option<String>;

    /// Sends a request without a body to the node, and returns the status and the document of its answer.
    fn ask(&self, method: &str, path: &str) -> LocalBoxFuture<(u16, Value)>;

    /// Gets each line of the command's output, and each warning.
    fn print(&self, line: &str);
}

thread_local! {
    static CONSOLE: RefCell<Option<Rc<dyn Console>>> = RefCell::default();
}

/// Returns the console of this process, if a simulator runs the process.
pub(super) fn console() -> Option<Rc<dyn Console>> {
    with_variable(&CONSOLE, |it| it.borrow().clone())
}

/// `ringleader backup`, with the words that follow on its command line.
#[must_use]
pub fn backup(words: Vec<String>, console: Rc<dyn Console>) -> Command {
    Box::pin(async move {
        use clap::{Args as _, FromArgMatches as _};
        with_variable(&CONSOLE, |it| it.replace(Some(console)));
        let parser = backup::Arguments::augment_args(clap::Command::new("").no_binary_name(true));
        let arguments = parser
            .try_get_matches_from(words)
            .and_then(|it| backup::Arguments::from_arg_matches(&it))
            .map_err(|it| Failure::Configuration(it.to_string()))?;
        let is_good = backup::perform(&arguments).await?;
        is_good.then_some(()).ok_or_else(|| Failure::Storage("a table has failed".to_owned()))
    })
}

/// The headers that sign a request to `localhost` with an access key and its secret.
#[must_use]
pub fn signed_headers(
    route: (&str, &str),
    headers: &[(&str, &str)],
    body: &[u8],
    key: (&str, &str),
    unix_s: u64,
) -> Option<Vec<(String, String)>> {
    signed_headers_in(None, route, headers, body, key, unix_s)
}

/// The same for a cluster in this region. `None` stands for the default region.
#[must_use]
pub fn signed_headers_in(
    region: Option<&str>,
    (method, path): (&str, &str),
    headers: &[(&str, &str)],
    body: &[u8],
    (key, secret): (&str, &str),
    unix_s: u64,
) -> Option<Vec<(String, String)>> {
    let region = region.map_or_else(ringleader_platform::config::defaults::region, str::to_owned);
    let request = hyper::Request::builder().method(method).uri(path).header("host", "localhost");
    let (mut request, ()) = headers
        .iter()
        .fold(request, |it, header| it.header(header.0, header.1))
        .body(())
        .ok()?
        .into_parts();
    let secret = Secret { secret_key: secret.to_owned(), session_token: None };
    signature::sign((&mut request, body), (key, &secret), &region, unix_s).ok()?;
    let text =
        |name: &str| Some((name.to_owned(), request.headers[name].to_str().ok()?.to_owned()));
    ["x-amz-date", "authorization"].into_iter().map(text).collect()
}
