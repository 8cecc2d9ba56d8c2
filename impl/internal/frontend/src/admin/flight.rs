//! `GET /ringleader/flight`: the flight recording of this node's replica, which
//! `ringleader debug flight` can replay. `?group=1` selects a group other than group 0. The
//! recording contains the data that clients wrote.

use super::query::Query;
use crate::response::{HttpResponse, line, plain};
use hyper::StatusCode;
use ringleader_cluster::service::Service;
use ringleader_protocols::host::GroupId;
use ringleader_system::workers;
use ringleader_wire::recording;

pub(super) async fn answer(service: &Service, query: &Query) -> HttpResponse {
    let group = match query.pairs()[..] {
        [] => Some(0),
        [("group", Some(number))] => number.parse().ok(),
        _ => None,
    };
    let Some(part) = group.and_then(|group| service.node.replica(GroupId(group))) else {
        return line((StatusCode::NOT_FOUND, "this node holds no replica of such a group"));
    };
    let Some(recording) = part.reader.flight() else {
        return line((StatusCode::SERVICE_UNAVAILABLE, "the node is stopping"));
    };
    match workers::run(usize::MAX, move || recording::encode(&recording)).await {
        Ok(file) => plain(StatusCode::OK, "application/octet-stream", file),
        Err(error) => line((StatusCode::INTERNAL_SERVER_ERROR, &error.to_string())),
    }
}
