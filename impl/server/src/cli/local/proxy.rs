//! Forwards each request to the database for its access key and region.

use super::database::Lease;
use super::databases::Databases;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{ACCESS_CONTROL_ALLOW_ORIGIN, AUTHORIZATION, CONTENT_TYPE, ORIGIN, VARY};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use ringleader_api::{ApiError, ErrorKind, header};
use ringleader_auth::signature::claimed_key_and_region;
use ringleader_system::exit::Failure;
use ringleader_system::limits::CROWDED_IDLE_MIN;
use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::task::spawn_local;
use tokio::time::{sleep_until, timeout};

/// How long a connection may be idle.
const IDLE_MAX: Duration = Duration::from_mins(5);

/// The pause after a failure to accept a connection, such as for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The longest idle time after which a connection to a database is still reused. A database that
/// wakes from a longer pause may close the connection as idle just as a request is sent on it.
const UPSTREAM_IDLE_MAX: Duration = Duration::from_secs(10);

/// A connection to a database, with its address and the time of its last answer.
type Upstream = (SocketAddr, Instant, SendRequest<Incoming>);

/// The connection of one client.
struct Client {
    databases: Rc<Databases>,
    /// The connection to the database that served this client's last request.
    upstream: RefCell<Option<Upstream>>,
}

/// Accepts and serves up to `connections` connections at a time. When another client connects, one that has
/// had no request for a while is closed as soon as it is idle.
pub(super) async fn serve(
    listeners: &[TcpListener],
    connections: usize,
    databases: &Rc<Databases>,
) -> Result<(), Failure> {
    let (slots, crowded) = (Arc::new(Semaphore::new(connections)), Rc::new(Notify::new()));
    loop {
        let accepting = poll_fn(|context| {
            let mut polled = listeners.iter().map(|it| it.poll_accept(context));
            polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        let Ok((stream, _)) = accepting.await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let slot = loop {
            if slots.available_permits() == 0 {
                crowded.notify_one();
            }
            // The oldest connection may be busy. After a timeout, loop to ask the next oldest to
            // close.
            if let Ok(slot) = timeout(ACCEPT_PAUSE, Arc::clone(&slots).acquire_owned()).await {
                break slot.expect("it is never closed");
            }
        };
        let crowded = Rc::clone(&crowded);
        let client =
            Rc::new(Client { databases: Rc::clone(databases), upstream: RefCell::default() });
        let used = Rc::new(Cell::new(Instant::now()));
        let answer = service_fn({
            let used = Rc::clone(&used);
            move |request| {
                used.set(Instant::now());
                Rc::clone(&client).answer(request)
            }
        });
        spawn_local(async move {
            let _ = stream.set_nodelay(true);
            let mut http = http1::Builder::new();
            http.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX).half_close(true);
            let mut connection =
                std::pin::pin!(http.serve_connection(TokioIo::new(stream), answer));
            tokio::select! {
                biased;
                _ = connection.as_mut() => {}
                () = must_give_way(&used, &crowded) => {
                    connection.as_mut().graceful_shutdown();
                    let _ = connection.await;
                }
            }
            drop(slot);
        });
    }
}

/// Waits until a connection that was last `used` a while ago is asked to close. One that is new may
/// have its request on the way.
async fn must_give_way(used: &Cell<Instant>, crowded: &Notify) {
    loop {
        sleep_until((used.get() + CROWDED_IDLE_MIN).into()).await;
        crowded.notified().await;
        if used.get().elapsed() >= CROWDED_IDLE_MIN {
            return;
        }
        crowded.notify_one();
    }
}

impl Client {
    async fn answer(
        self: Rc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<impl Body<Data = Bytes, Error = Box<dyn Error + Send + Sync>>>, Infallible>
    {
        let origin = request.headers().get(ORIGIN);
        let origin =
            origin.filter(|it| it.to_str().is_ok_and(|it| self.databases.allows(it))).cloned();
        let own = |status: u16, body: Vec<u8>| {
            let mut response =
                Response::builder().status(status).header(CONTENT_TYPE, header::CONTENT_TYPE);
            if let Some(origin) = &origin {
                response =
                    response.header(ACCESS_CONTROL_ALLOW_ORIGIN, origin).header(VARY, "Origin");
            }
            response
                .body(Either::Right(Full::from(body)))
                .expect("the status and the header are valid")
        };
        // Refuse a foreign page here, so that it cannot even create a database.
        if origin.is_none() && request.headers().contains_key(ORIGIN) {
            let message = "Web pages of this origin may not use this database: add it to -cors";
            return Ok(own(403, ApiError::new(ErrorKind::AccessDenied, message).encode()));
        }
        let text = |name: &str| request.headers().get(name).and_then(|it| it.to_str().ok());
        // Answer `DescribeEndpoints` here. The node would return its own port, which is internal to
        // this process.
        if let (Some("DynamoDB_20120810.DescribeEndpoints"), Some(host)) =
            (text("x-amz-target"), text("host"))
        {
            let answer = serde_json::json!({ "Endpoints": [{ "Address": host, "CachePeriodInMinutes": 1_440 }] });
            return Ok(own(200, answer.to_string().into()));
        }
        Ok(match self.pass_on(request).await {
            Ok((response, lease)) => response.map(|body| {
                // Move the lease into the body, so that the database keeps running until the whole
                // body has been sent.
                Either::Left(body.map_frame(move |frame| (frame, &lease).0))
            }),
            Err(error) => own(error.status(), error.encode()),
        })
    }

    async fn pass_on(
        &self,
        request: Request<Incoming>,
    ) -> Result<(Response<Incoming>, Lease), ApiError> {
        // Answer everything but the API with status 400, which health checks for DynamoDB Local
        // expect. This also keeps the operator routes closed: behind this proxy, a node would take
        // every client for a local one.
        if request.uri().path() != "/"
            || ![Method::POST, Method::OPTIONS].contains(request.method())
        {
            return Err(ApiError::new(
                ErrorKind::MissingAuthenticationToken,
                "This port answers only the DynamoDB API: POST /",
            ));
        }
        let (parts, body) = request.into_parts();
        let scope = claimed_key_and_region(&parts);
        if scope.is_none() && parts.headers.contains_key(AUTHORIZATION) && !self.databases.is_shared
        {
            let message = "The Authorization header names no access key and region, which choose the database";
            return Err(ApiError::new(ErrorKind::IncompleteSignature, message));
        }
        let opening = async {
            let mut lease =
                self.databases.open(scope).await.inspect_err(|it| tracing::error!("{it}"))?;
            Ok::<_, Failure>((lease.address().await?, lease))
        };
        let (address, lease) = opening.await.map_err(|failure| {
            let is_passing = !matches!(failure, Failure::Configuration(_));
            ApiError::new(
                if is_passing { ErrorKind::ServiceUnavailable } else { ErrorKind::Validation },
                failure.to_string(),
            )
        })?;
        let unreachable = |error| {
            ApiError::new(
                ErrorKind::ServiceUnavailable,
                format!("the database does not answer: {error}"),
            )
        };
        let mut sender = self.connect(address).await.map_err(unreachable)?;
        let response = sender.send_request(Request::from_parts(parts, body)).await;
        self.upstream.replace(Some((address, Instant::now(), sender)));
        Ok((response.map_err(|_| ApiError::outcome_unknown())?, lease))
    }

    async fn connect(&self, address: SocketAddr) -> Result<SendRequest<Incoming>, Box<dyn Error>> {
        if let Some((database, answered, mut sender)) = self.upstream.take()
            && database == address
            && answered.elapsed() < UPSTREAM_IDLE_MAX
            && sender.ready().await.is_ok()
        {
            return Ok(sender);
        }
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        spawn_local(connection);
        Ok(sender)
    }
}
