//! `GET /ringleader/flight`: what the machine of this node's replica was told last, for `ringleader flight`
//! to read; `?group=1` names the replica of another group than group 0.

use crate::frontend::response::{plain, told};
use crate::frontend::state::Server;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::ORIGIN;
use hyper::{Request, Response, StatusCode};
use ringleader_wire::recording;
use std::net::IpAddr;

impl Server {
    /// It holds what clients wrote: for nobody who may not read that, and for no page.
    pub(crate) fn flight<B>(&self, request: &Request<B>, from: IpAddr) -> Response<Full<Bytes>> {
        if !from.is_loopback() || self.verifier.is_some() || request.headers().contains_key(ORIGIN)
        {
            let refused = "told only to the node's own machine, and not where requests are signed";
            return told((StatusCode::FORBIDDEN, refused));
        }
        let group = request.uri().query().map_or(Some(0), |query| {
            query.strip_prefix("group=").and_then(|number| number.parse::<usize>().ok())
        });
        let Some(part) = group.and_then(|group| self.service.groups.all().get(group)) else {
            return told((StatusCode::NOT_FOUND, "there is no such group"));
        };
        match part.reader.flight().as_ref().map(recording::encode) {
            Some(Ok(file)) => plain(StatusCode::OK, "application/octet-stream", file),
            Some(Err(error)) => told((StatusCode::INTERNAL_SERVER_ERROR, &error.to_string())),
            None => told((StatusCode::SERVICE_UNAVAILABLE, "the node is stopping")),
        }
    }
}
