//! `POST /ringleader/recover?lost=1&lost=2` returns the plan of a recovery. With `&confirm` it also
//! starts the recovery, and `&create_empty` allows groups that have no surviving replica.
//! `GET /ringleader/recover` returns the progress.

use super::query::Query;
use crate::reply::recover::Planned;
use hyper::{Method, StatusCode};
use ringleader_cluster::control::Registry;
use ringleader_cluster::recovery::{self, Order};
use ringleader_cluster::reply::{self, Outcome, Refused};
use ringleader_protocols::host::NodeId;

pub(super) async fn answer(
    registry: &Registry,
    (method, query): (&Method, &Query),
) -> (StatusCode, String) {
    let refused = |status, reason: &str| {
        (status, reply::body(&Refused::with_outcome(Outcome::Refused, reason)))
    };
    match order_in(query) {
        _ if method == Method::GET => {
            (StatusCode::OK, reply::body(&recovery::progress(registry.node()).await))
        }
        None => refused(
            StatusCode::BAD_REQUEST,
            "the query takes lost=ID for each lost node, confirm and create_empty",
        ),
        Some((order, is_confirmed)) => match carry_out(registry, order, is_confirmed).await {
            Ok(planned) => (StatusCode::OK, reply::body(&planned)),
            Err(reason) => refused(StatusCode::CONFLICT, &reason),
        },
    }
}

async fn carry_out(
    registry: &Registry,
    order: Order,
    is_confirmed: bool,
) -> Result<Planned, String> {
    let plan = recovery::plan(registry, &order).await?;
    let outcome = if !plan.is_needed() {
        Outcome::NotNeeded
    } else if is_confirmed {
        plan.check(order.create_empty)?;
        recovery::begin(registry.node(), order).await?;
        Outcome::Begun
    } else {
        Outcome::Planned
    };
    Ok(Planned { outcome, plan })
}

/// Parses a query into a recovery order and whether that order is confirmed.
fn order_in(query: &Query) -> Option<(Order, bool)> {
    let (mut order, mut is_confirmed) = (Order::default(), false);
    for parameter in query.pairs() {
        match parameter {
            ("confirm", None) => is_confirmed = true,
            ("create_empty", None) => order.create_empty = true,
            ("lost", Some(id)) => drop(order.lost.insert(NodeId(id.parse().ok()?))),
            _ => return None,
        }
    }
    Some((order, is_confirmed))
}
