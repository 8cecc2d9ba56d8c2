//! Reloads certificates, authorities, secrets and access keys when their files change.
//!
//! Files are compared by content, so it does not matter whether they are rewritten, renamed or
//! reached through a new symbolic link. A change takes effect only once two successive reads agree,
//! so that a half-written file is not loaded.

use ringleader_auth::signature::Verifier;
use ringleader_config::Config;
use ringleader_config::tls::{ApiTls, NodeTls};
use ringleader_metrics::Page;
use ringleader_node::Cluster;
use ringleader_system::exit::Failure;
use ringleader_system::{Work, blocking, files};
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_rustls::TlsAcceptor;

const INTERVAL: Duration = Duration::from_millis(250);

/// How often files that failed to load are tried and reported again. Retrying unchanged files is
/// useful because a certificate may have become valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The signature verifier that all threads share. It holds `None` if the server has no credentials.
#[derive(Clone)]
pub struct SharedVerifier(Arc<RwLock<Option<Arc<Verifier>>>>);

impl SharedVerifier {
    pub fn get(&self) -> Option<Arc<Verifier>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn set(&self, verifier: Option<Verifier>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = verifier.map(Arc::new);
    }
}

/// The key material in use.
pub struct Keys {
    config: Config,
    pub tls: RefCell<Option<TlsAcceptor>>,
    pub verifier: SharedVerifier,
    api_expiry: Cell<Option<u64>>,
    peer_expiry: Cell<Option<u64>>,
    /// The host for which a reloaded peer certificate must be valid, because the original one was.
    peer_host: Option<String>,
    failures: Cell<u64>,
}

/// The files of one setting, which are loaded together.
struct Watched<'a> {
    setting: &'static str,
    paths: Vec<PathBuf>,
    load: &'a dyn Fn() -> Result<(), Failure>,
    /// The contents of the files at the last read and, in `tried`, at the last attempt to load
    /// them.
    seen: Vec<Option<Vec<u8>>>,
    tried: Vec<Option<Vec<u8>>>,
    failed: Option<Instant>,
}

impl Keys {
    pub fn load(config: &Config) -> Result<Self, Failure> {
        let (peer_tls, is_router) = (config.peer_tls.as_ref(), config.replicas.is_empty());
        Ok(Self {
            tls: config.api_tls.as_ref().map(ApiTls::load).transpose()?.into(),
            verifier: SharedVerifier(Arc::new(config.verifier()?.map(Arc::new).into())),
            api_expiry: config.api_tls.as_ref().and_then(ApiTls::expiry).into(),
            peer_expiry: peer_tls.and_then(NodeTls::expiry).into(),
            peer_host: peer_tls
                .filter(|_| !is_router)
                .and_then(|it| it.named_host(&config.advertised())),
            failures: Cell::new(0),
            config: config.clone(),
        })
    }

    /// Watches the key files and reloads them when they change. Returns only if there are no such
    /// files. `load_regions` reloads the files that are used to reach other regions.
    pub async fn watch(
        self: Rc<Self>,
        cluster: Cluster,
        load_regions: impl Fn(&Config) -> Result<(), String>,
    ) {
        let config = &self.config;
        let credentials = config.credentials.iter().chain(&config.access_secret_file).cloned();
        let secrets = config.peer_secret_file.iter().cloned().chain(config.accepted_secrets_file());
        let regions = config.replication_authority.iter().chain(&config.replication_secret_file);
        let loads: [&dyn Fn() -> Result<(), Failure>; 5] = [
            &|| self.load_credentials(),
            &|| config.load_secrets(&cluster),
            &|| self.load_api_tls(),
            &|| self.load_peer_tls(&cluster),
            &|| load_regions(config).map_err(Failure::Configuration),
        ];
        let files: [(_, Vec<_>); 5] = [
            ("credentials", credentials.collect()),
            ("peer_secret_file", secrets.collect()),
            ("api_tls", config.api_tls.iter().flat_map(ApiTls::files).collect()),
            ("peer_tls", config.peer_tls.iter().flat_map(NodeTls::files).collect()),
            ("regions", regions.cloned().collect()),
        ];
        let watch = |((setting, paths), load)| Watched {
            setting,
            paths,
            load,
            seen: Vec::new(),
            tried: Vec::new(),
            failed: None,
        };
        let mut all: Vec<_> = files.into_iter().zip(loads).map(watch).collect();
        all.retain(|it| !it.paths.is_empty());
        while !all.is_empty() {
            for watched in &mut all {
                self.poll(watched).await;
            }
            sleep(INTERVAL).await;
        }
    }

    async fn poll(&self, watched: &mut Watched<'_>) {
        let (setting, paths) = (watched.setting, watched.paths.clone());
        let read = move || paths.iter().map(|it| files().read(it).ok()).collect();
        let before = std::mem::replace(&mut watched.seen, blocking(Work::Read, read).await);
        let is_due = watched.failed.is_some_and(|it| it.elapsed() >= RETRY_INTERVAL);
        if before != watched.seen || before == watched.tried && !is_due {
            return;
        }
        // `tried` starts empty, so the files are always loaded once here. They may have changed
        // while the process was starting.
        watched.tried = before;
        watched.failed = None;
        match (watched.load)() {
            Ok(()) => tracing::info!(setting, "loaded the files"),
            Err(error) => {
                tracing::warn!(setting, %error, "cannot reload; the previous keys stay in use");
                self.failures.update(|it| it + 1);
                watched.failed = Some(Instant::now());
            }
        }
    }

    fn load_credentials(&self) -> Result<(), Failure> {
        self.verifier.set(self.config.verifier()?);
        Ok(())
    }

    fn load_api_tls(&self) -> Result<(), Failure> {
        if let Some(tls) = &self.config.api_tls {
            let loaded = tls.load()?;
            tls.check_dates()?;
            self.tls.replace(Some(loaded));
            self.api_expiry.set(tls.expiry());
        }
        Ok(())
    }

    fn load_peer_tls(&self, cluster: &Cluster) -> Result<(), Failure> {
        if let Some(tls) = &self.config.peer_tls {
            tls.check(self.peer_host.as_deref())?;
            cluster.set_tls(tls.load()?);
            self.peer_expiry.set(tls.expiry());
        }
        Ok(())
    }

    /// The metrics, in Prometheus's text format.
    pub fn write_metrics(&self, page: &mut Page) {
        let help = "Failed reloads of certificates, secrets or credentials.";
        page.counter("ringleader_reload_failures_total", help).value(self.failures.get());
        let help = "When the chain of certificates in use expires, in Unix time.";
        let mut expiry = page.gauge("ringleader_certificate_expiry_seconds", help);
        for (port, seconds) in [("api", &self.api_expiry), ("peer", &self.peer_expiry)] {
            if let Some(seconds) = seconds.get() {
                expiry.sample(&[("port", port)], seconds);
            }
        }
    }
}
