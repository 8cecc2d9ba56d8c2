//! Leaderless replication: any node accepts a request, sends it to the replicas, and counts their
//! answers.
//!
//! Source: `DeCandia` et al., "Dynamo: Amazon's Highly Available Key-value Store", SOSP 2007.

pub mod quorum;
mod tally;

pub(crate) use tally::Tally;
