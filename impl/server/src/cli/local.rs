//! `ringleader local`: a stand-in for `DynamoDB` Local, with its command line.
//!
//! Without `-sharedDb`, each pair of access key and region has its own database. Each database is a
//! single-node cluster within this process, and the main thread forwards each request to the right
//! one.

mod database;
mod databases;
mod proxy;

use super::serve::{run_to_end, stop_request};
use database::Settings;
use databases::Databases;
use ringleader_api::ApiError;
use ringleader_system::exit::Failure;
use ringleader_system::process::{self, print};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};
use tokio::net::TcpListener;

#[derive(Debug, clap::Args)]
#[command(
    version,
    after_help = "Examples:
  ringleader local -inMemory
  ringleader local -sharedDb -dbPath ./data -port 8001
  ringleader -jar DynamoDBLocal.jar -sharedDb     # the arguments of Java are skipped

Each flag takes one dash or two. Any access key is accepted, so by default only this machine and its web pages are served.
Exit codes: 0 asked to stop, 2 arguments or a taken port, 4 the database could not start."
)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Arguments {
    /// The port; 0 takes a free one.
    #[arg(long, default_value_t = 8000)]
    port: u16,
    /// The address to listen on; `::` means all. Whoever reaches it can read and change all data [default: loopback].
    #[arg(long, value_name = "IP", env = "RINGLEADER_LOCAL_HOST")]
    host: Option<IpAddr>,
    /// Keep nothing when the program stops.
    #[arg(long = "inMemory", conflicts_with = "db_path")]
    in_memory: bool,
    /// The directory for the databases [default: the working directory].
    #[arg(long = "dbPath", value_name = "DIR")]
    db_path: Option<PathBuf>,
    /// Use one database for all clients, instead of one for each access key and region.
    #[arg(long = "sharedDb")]
    shared_db: bool,
    /// The web origins or domains whose pages may send requests, besides those of this machine; `*` allows all.
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',')]
    cors: Vec<String>,
    /// Refuse what AWS refuses, and show the table states that AWS shows.
    #[arg(long)]
    strict: bool,
    /// Keep an expired item for this long, as AWS may for days.
    #[arg(long = "ttlDelay", value_name = "SECONDS")]
    ttl_delay: Option<u64>,
    /// Has no effect, because the databases need no such step.
    #[arg(long = "optimizeDbBeforeStartup", requires = "db_path")]
    optimize_db_before_startup: bool,
    /// Has no effect, because nothing is ever sent.
    #[arg(long = "disableTelemetry")]
    disable_telemetry: bool,
    /// Is refused, because no status can be delayed.
    #[arg(long = "delayTransientStatuses")]
    delay_transient_statuses: bool,
    /// Stop when standard input ends, that is, when the parent process is gone.
    #[arg(long)]
    stop_with_stdin: bool,
    /// Words that belong to no flag, as in `-inMemory true`. `DynamoDB` Local ignores them.
    #[arg(hide = true)]
    ignored: Vec<String>,
}

/// The maximum number of databases that run at once. It is exceeded only if more databases than
/// this have a request in progress.
const RUNNING_MAX: usize = 64;

/// The file descriptors to reserve for each running database and, below, for each client connection
/// that is forwarded to a database.
const DESCRIPTORS_PER_DATABASE: usize = 24;
const DESCRIPTORS_PER_CONNECTION: usize = 3;

/// The maximum number of distinct warnings about requests that are logged.
const WARNINGS_MAX: usize = 1_000;

/// Environment variables that make the allocator return freed memory at once and avoid huge pages.
/// Without them, each thread of each database would hold on to megabytes.
const ALLOCATOR: [(&str, &str); 2] = [("MIMALLOC_PURGE_DELAY", "0"), ("MIMALLOC_ALLOW_THP", "0")];

/// The Java launcher's options that are skipped, each with whether it takes a value. Options that
/// begin with `-D` or `-X` are skipped too.
const JAVA: [(&str, bool); 5] =
    [("-jar", true), ("-cp", true), ("-classpath", true), ("-server", false), ("java", false)];

/// Translates a command line written for `DynamoDB` Local into one for `ringleader local`. Any
/// other command line is returned unchanged.
pub(super) fn in_our_form(mut line: Vec<OsString>) -> Vec<OsString> {
    let java = |word: &str| {
        let is_setting = word.starts_with("-D") || word.starts_with("-X");
        JAVA.iter().find(|it| it.0 == word).map(|it| it.1).or(is_setting.then_some(false))
    };
    let has_one_dash =
        |word: &str| word.len() > 2 && word.starts_with('-') && !word.starts_with("--");
    let skipped = match line.get(1).and_then(|it| it.to_str()) {
        Some("local") => 2,
        Some(word) if has_one_dash(word) || java(word).is_some() => 1,
        Some(_) | None => return line,
    };
    let mut words = line.split_off(skipped).into_iter();
    line.splice(1.., ["local".into()]);
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        match java(text) {
            Some(true) => drop(words.next()),
            Some(false) => {}
            None if has_one_dash(text) => line.push(format!("-{text}").into()),
            None => line.push(word),
        }
    }
    line
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.delay_transient_statuses {
        return Err(Failure::Configuration(
"-delayTransientStatuses is not supported: an index is CREATING or DELETING only while its work lasts. Omit the flag"
.to_owned(),
));
    }
    if arguments.in_memory && arguments.ignored.iter().any(|it| it.eq_ignore_ascii_case("false")) {
        return Err(Failure::Configuration(
            "`false` does not switch a flag off, so -inMemory would keep no data. Omit the flag that you do not want, and the word `false`".to_owned(),
        ));
    }
    configure_allocator();
    for word in arguments.ignored.iter().filter(|it| *it != "true") {
        tracing::warn!(
            "{word:?} is ignored, as in DynamoDB Local: a flag without a value is always on"
        );
    }
    process::create_private_files();
    ringleader_api::security::take_any_key();
    ringleader_replica::flight::keep_recordings_short();
    if !arguments.strict {
        ringleader_api::leniency::answer_like_local(warn_once);
    }
    run_to_end(local(arguments))
}

/// Re-executes this program with the `ALLOCATOR` variables, if any of them is unset. This is
/// necessary because the allocator reads its settings before `main`.
fn configure_allocator() {
    let unset: Vec<_> =
        ALLOCATOR.into_iter().filter(|it| std::env::var_os(it.0).is_none()).collect();
    if let (false, Ok(program)) = (unset.is_empty(), std::env::current_exe()) {
        let mut line = std::env::args_os();
        let name = line.next().unwrap_or_default();
        let error = std::process::Command::new(program).arg0(name).args(line).envs(unset).exec();
        tracing::debug!(%error, "the allocator keeps its default settings");
    }
}

/// Logs a warning that AWS would have refused a request. Each message is logged only once, because
/// test suites repeat their requests.
fn warn_once(error: &ApiError) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let (mut logged, message) =
        (LOGGED.lock().unwrap_or_else(PoisonError::into_inner), error.message());
    if logged.len() < WARNINGS_MAX && logged.insert(message.to_owned()) {
        tracing::warn!(
            "DynamoDB Local accepts this request, but AWS and -strict refuse it: {message:?}"
        );
    }
}

async fn local(arguments: &Arguments) -> Result<(), Failure> {
    let asked = stop_request(arguments.stop_with_stdin)?;
    let listeners = listen(arguments).await?;
    let directory = (!arguments.in_memory).then(|| arguments.db_path.clone().unwrap_or(".".into()));
    let descriptors = process::client_connections(1, 0, 0)?;
    let running_max = (descriptors / 2 / DESCRIPTORS_PER_DATABASE).clamp(1, RUNNING_MAX);
    let left = descriptors.saturating_sub(running_max * DESCRIPTORS_PER_DATABASE);
    let connections =
        (left / DESCRIPTORS_PER_CONNECTION).max(ringleader_system::limits::CONNECTIONS_MIN);
    let (origins, is_in_memory) = (origins(&arguments.cors)?, arguments.in_memory);
    let settings = Settings { origins, is_in_memory, ttl_delay: arguments.ttl_delay, connections };
    let databases = Rc::new(Databases::new(directory, arguments.shared_db, running_max, settings)?);
    let serving = async {
        if arguments.shared_db {
            databases.open(None).await?.address().await?;
        }
        let address =
            listeners[0].local_addr().map_err(|it| Failure::Configuration(it.to_string()))?;
        let host = if address.ip().is_unspecified() {
            (Ipv4Addr::LOCALHOST, address.port()).into()
        } else {
            address
        };
        print(&format!("ringleader local ready: http://{host}"));
        proxy::serve(&listeners, connections, &databases).await
    };
    let ended = tokio::select! {
    _ = asked => Ok(()),
    failed = serving => failed,
    };
    databases.stop().await;
    ended
}

/// Opens the port. A client may resolve `localhost` to IPv4 or IPv6, so both are served if the machine
/// has them.
async fn listen(&Arguments { host, port, .. }: &Arguments) -> Result<Vec<TcpListener>, Failure> {
    let bind = async |host: IpAddr, port| TcpListener::bind((host, port)).await;
    let binding = async {
        Ok(match host {
            None => {
                let first = bind(Ipv4Addr::LOCALHOST.into(), port).await?;
                let second = bind(Ipv6Addr::LOCALHOST.into(), first.local_addr()?.port()).await;
                [first].into_iter().chain(second.ok()).collect()
            }
            Some(host) if host == Ipv6Addr::UNSPECIFIED => {
                let is_dual = |it: &TcpListener| rustix::net::sockopt::ipv6_v6only(it) == Ok(false);
                match bind(host, port).await.ok().filter(is_dual) {
                    Some(listener) => vec![listener],
                    None => vec![bind(Ipv4Addr::UNSPECIFIED.into(), port).await?],
                }
            }
            Some(host) => vec![bind(host, port).await?],
        })
    };
    binding.await.map_err(|it: io::Error| Failure::Configuration(format!("-port {port}: {it}")))
}

/// Converts the values of `-cors` to origins. A bare domain allows both its HTTP and its HTTPS
/// origin.
fn origins(cors: &[String]) -> Result<Vec<String>, Failure> {
    let mut all = Vec::new();
    for given in cors.iter().map(|it| it.trim()) {
        let schemes: &[&str] =
            if given == "*" || given.contains("://") { &[""] } else { &["http://", "https://"] };
        for origin in schemes.iter().map(|it| format!("{it}{given}")) {
            if !ringleader_config::is_origin(&origin) {
                return Err(Failure::Configuration(format!(
                    "-cors: {given:?} is not *, a domain or SCHEME://HOST with an optional port"
                )));
            }
            all.push(origin);
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_line_of_dynamodb_local_becomes_ours() {
        for (given, ours) in [
            ("local -inMemory -port 1 --sharedDb", "local --inMemory --port 1 --sharedDb"),
            ("-jar DynamoDBLocal.jar -dbPath ./data", "local --dbPath ./data"),
            ("java -Djava.library.path=./lib -Xmx1g -jar a.jar -cors *", "local --cors *"),
            ("-inMemory", "local --inMemory"),
            ("local -h", "local -h"),
            ("-V", "-V"),
            ("dev -port 1", "dev -port 1"),
        ] {
            let line = |text: &str| {
                ["ringleader"]
                    .into_iter()
                    .chain(text.split(' '))
                    .map(OsString::from)
                    .collect::<Vec<_>>()
            };
            assert_eq!(in_our_form(line(given)), line(ours));
        }
    }
}
