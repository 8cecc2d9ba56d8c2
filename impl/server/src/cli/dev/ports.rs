//! The ports of a `dev` cluster.

use super::Arguments;
use ringleader_system::Random;
use ringleader_system::exit::Failure;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

/// The range in which free ports are chosen. It lies below the ephemeral range (which starts at
/// 32768 on Linux and at 49152 elsewhere), so that an outgoing connection cannot take a node's port
/// before the node binds it.
const FREE_PORTS: std::ops::Range<u16> = 10_000..32_768;

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Chooses the API addresses and the peer addresses for `count` nodes. Peer addresses are always on
/// loopback, regardless of `--host`.
///
/// Without `--peer-port`, the search for free peer ports starts at a port derived from `--port`.
/// The peer ports are then the same at each start, and differ between clusters with different API
/// ports.
pub(super) fn choose(arguments: &Arguments, count: u16) -> Result<[Vec<SocketAddr>; 2], Failure> {
    let Arguments { host, port, .. } = *arguments;
    let place = if port == 0 { u16::from_be_bytes(Random::secret()) } else { port };
    // Keep the API ports bound until the peer ports are chosen, so that no port is chosen twice.
    let api = if port == 0 { free(host, place, count) } else { consecutive(host, port, count) }?;
    let peers = match arguments.peer_port {
        Some(first) => consecutive(LOOPBACK, first, count),
        None => free(LOOPBACK, place, count),
    }?;
    Ok([&api, &peers].map(|all| all.iter().map(|it| it.0).collect()))
}

/// Returns the address at which this machine can connect to a listener. A wildcard address becomes
/// loopback.
pub(super) fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() { LOOPBACK } else { Ipv6Addr::LOCALHOST.into() });
    }
    address
}

type Reserved = (SocketAddr, TcpListener);

fn reserve(host: IpAddr, port: u16) -> Result<Reserved, Failure> {
    let listener = TcpListener::bind((host, port));
    let listener =
        listener.map_err(|it| Failure::Configuration(format!("port {port}: {it}, at {host}")))?;
    Ok(((host, port).into(), listener))
}

fn consecutive(host: IpAddr, first: u16, count: u16) -> Result<Vec<Reserved>, Failure> {
    let too_many = || Failure::Configuration(format!("port {first}: {count} ports do not fit"));
    (first..=first.checked_add(count - 1).ok_or_else(too_many)?)
        .map(|it| reserve(host, it))
        .collect()
}

fn free(host: IpAddr, place: u16, count: u16) -> Result<Vec<Reserved>, Failure> {
    // Fail early if `host` is not an address of this machine, because the search below would find
    // no free port.
    reserve(host, 0)?;
    let start = FREE_PORTS.start + place % (FREE_PORTS.end - FREE_PORTS.start);
    let ports = (start..FREE_PORTS.end).chain(FREE_PORTS.start..start);
    let free: Vec<_> = ports.filter_map(|it| reserve(host, it).ok()).take(count.into()).collect();
    if free.len() < count.into() {
        return Err(Failure::Configuration("no free port for a node".to_owned()));
    }
    Ok(free)
}
