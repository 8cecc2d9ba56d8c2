//! TCP listeners and connections, real or simulated.

use super::{simulated, with_variable};
use crate::tasks::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

/// A vectored write of two slices is copied into a single buffer if their total length is at most
/// this.
const JOINED_BYTES_MAX: usize = 1_024;

/// An open port of a simulated system. Dropping it closes the port.
pub trait SimulatedListener {
    /// Waits for a connection, and returns it with the address of its other end.
    fn accept(&self) -> LocalBoxFuture<(Box<dyn SimulatedStream>, SocketAddr)>;

    /// Returns the address of the port.
    fn address(&self) -> SocketAddr;
}

/// One end of a simulated connection.
pub trait SimulatedStream: AsyncRead + AsyncWrite + Unpin {
    /// Returns the local address of this end.
    fn address(&self) -> SocketAddr;

    /// Polls for the next byte without consuming it. Returns `None` at the end of the stream.
    fn poll_peek(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<u8>>>;
}

/// An open port.
pub struct Listener(Either<TcpListener, Box<dyn SimulatedListener>>);

/// One end of a connection. Small writes are sent immediately (`TCP_NODELAY`).
pub struct Stream(Either<TcpStream, Box<dyn SimulatedStream>>);

enum Either<R, S> {
    Real(R),
    Simulated(S),
}

use Either::{Real, Simulated};

type Detached = Cell<Option<Box<dyn SimulatedStream>>>;

thread_local! {
    /// The simulated connections that are being moved to another thread.
    static DETACHED: RefCell<BTreeMap<usize, Weak<Detached>>> = RefCell::default();
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self(Real(listener))
    }
}

impl Listener {
    /// Opens a port.
    ///
    /// # Errors
    /// When the port is in use, or the address is another machine's.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        Ok(Self(match simulated() {
            Some(system) => Simulated(system.listen(address)?),
            None => Real(TcpListener::bind(address).await?),
        }))
    }

    /// Returns the address of the port.
    ///
    /// # Errors
    /// Returns any error that the operating system reports.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Real(listener) => listener.local_addr(),
            Simulated(listener) => Ok(listener.address()),
        }
    }

    /// Waits for a connection, and returns it with the address of its other end.
    ///
    /// # Errors
    /// Returns any error that the operating system reports, most likely a lack of file descriptors.
    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        match &self.0 {
            Real(listener) => loop {
                let (stream, from) = listener.accept().await?;
                // Setting the option fails if the connection has already ended, in which case it is
                // skipped.
                if stream.set_nodelay(true).is_ok() {
                    return Ok((Stream(Real(stream)), from));
                }
            },
            Simulated(listener) => {
                let (stream, from) = listener.accept().await;
                Ok((Stream(Simulated(stream)), from))
            }
        }
    }
}

impl Stream {
    /// Connects to a host and a port. The connection breaks when data stays unacknowledged for
    /// `user_timeout` plus four round trips, which leave time to retransmit a lost packet.
    ///
    /// # Errors
    /// When the host is unknown or does not accept the connection.
    pub(crate) async fn connect(address: &str, user_timeout: Option<Duration>) -> io::Result<Self> {
        if let Some(system) = simulated() {
            return Ok(Self(Simulated(system.connect(address, user_timeout).await?)));
        }
        #[cfg(target_os = "linux")]
        let began = tokio::time::Instant::now();
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        // Only Linux has this option. Other systems detect a dead connection only by their own,
        // longer timeout.
        #[cfg(target_os = "linux")]
        if let Some(timeout) = user_timeout {
            let timeout = timeout + 4 * began.elapsed();
            let timeout_ms = timeout.as_millis().try_into().unwrap_or(u32::MAX);
            rustix::net::sockopt::set_tcp_user_timeout(&stream, timeout_ms)?;
        }
        Ok(Self(Real(stream)))
    }

    /// Returns the local address of this end.
    ///
    /// # Errors
    /// Returns any error that the operating system reports.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Real(stream) => stream.local_addr(),
            Simulated(stream) => Ok(stream.address()),
        }
    }

    /// Detaches the connection from this thread's runtime. Calling the returned closure attaches it
    /// to the runtime of the calling thread.
    pub fn detach(self) -> Box<dyn FnOnce() -> io::Result<Self> + Send> {
        match self.0 {
            Real(stream) => {
                let stream = stream.into_std();
                Box::new(|| Ok(Self(Real(TcpStream::from_std(stream?)?))))
            }
            // Simulated threads are tasks. A task holds the connection while it is in transit, so
            // that a simulated crash closes it.
            Simulated(stream) => {
                let (kept, (taken, is_taken)) =
                    (Rc::new(Cell::new(Some(stream))), oneshot::channel::<()>());
                let key = Rc::as_ptr(&kept).addr();
                with_variable(&DETACHED, |it| it.borrow_mut().insert(key, Rc::downgrade(&kept)));
                tokio::task::spawn_local(async move { drop((is_taken.await, kept)) });
                Box::new(move || {
                    let kept = with_variable(&DETACHED, |it| it.borrow_mut().remove(&key));
                    let stream = kept
                        .and_then(|it| it.upgrade()?.take())
                        .ok_or(io::ErrorKind::NotConnected)?;
                    drop(taken);
                    Ok(Self(Simulated(stream)))
                })
            }
        }
    }

    /// Waits for the next byte and returns it without consuming it. Returns `None` at the end of
    /// the stream.
    ///
    /// # Errors
    /// When the connection has broken.
    pub async fn peek(&mut self) -> io::Result<Option<u8>> {
        match &mut self.0 {
            Real(stream) => {
                let mut next = [0];
                Ok((stream.peek(&mut next).await? == 1).then_some(next[0]))
            }
            Simulated(stream) => poll_fn(|context| stream.poll_peek(context)).await,
        }
    }
}

/// Calls the same method on either kind of stream.
macro_rules! delegate {
    ($stream:expr, $method:ident($($argument:expr),*)) => {
        match &mut $stream.get_mut().0 {
            Real(stream) => Pin::new(stream).$method($($argument),*),
            Simulated(stream) => Pin::new(stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        delegate!(self, poll_read(context, buffer))
    }
}

impl AsyncWrite for Stream {
    #[inline]
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        delegate!(self, poll_write(context, bytes))
    }

    #[inline]
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // Join two short slices, such as the head and the body of a response, because `send` takes
        // a shorter path through the kernel than `writev`.
        if let (Real(_), [first, second]) = (&self.0, slices)
            && first.len() + second.len() <= JOINED_BYTES_MAX
        {
            return self.poll_write(context, &[&**first, second].concat());
        }
        delegate!(self, poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.0 {
            Real(stream) => stream.is_write_vectored(),
            Simulated(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, poll_shutdown(context))
    }
}
