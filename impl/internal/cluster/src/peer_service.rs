//! The services that nodes and routers offer each other on the peer port.

/// A service on the peer port. The numbers are part of the wire format: they never change, and are
/// never reused.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub enum PeerService {
    /// Answers a request to the leader of the control group.
    ControlLeader = 1,
    /// One-way: the steps that the control plane orders a node to take.
    ControlOrders = 2,
    /// Returns the id of the node's store.
    StoreId = 3,
    /// One-way: packets between the drivers of Dynamo mode.
    KvPackets = 10,
    /// Gives a node a layout of Dynamo mode, and returns its progress.
    KvProgress = 11,
    /// Answers a `/kv` call that a router forwards.
    KvForward = 12,
    /// Returns some of the node's replicas of a `/kv` table, for a backup.
    KvScan = 13,
    /// One-way: heartbeats between admission servers.
    AdmissionHeartbeat = 20,
    /// Grants a capacity lease.
    CapacityLease = 21,
    /// Passes a grant through the budget of the node that leads a partition.
    NodeBudget = 22,
    /// One-way: a table was created, changed or deleted.
    TableChanged = 23,
    /// Returns the node's usage statistics.
    Usage = 24,
    /// Returns the settings that routers and joining nodes take from the cluster, as JSON.
    ClusterSettings = 30,
    /// Returns a reading of the node's clock, as JSON.
    Clock = 31,
    /// Returns the epoch for a repaired log of the given node, as JSON.
    NextEpoch = 32,
    /// Makes the node accept the time of the caller's machine.
    AcceptTime = 33,
    /// Returns the node's readiness, free space, hints and lagging followers, as JSON.
    HealthProbe = 40,
    /// Returns the members and the leader of each group in which the node votes.
    HealthReplicas = 41,
    /// Answers the coordinator of a recovery.
    Recovery = 45,
    /// One-way: a recovery of the cluster has given up on the receiving node.
    Fenced = 46,
    /// Answers a request to the coordinator of backups, or uploads a file for it. Both are JSON.
    Backup = 50,
    /// Sends a message to another region for a server that has no link to it.
    RegionCall = 60,
    /// Returns the replication backlog to other regions of the groups that the node leads, as JSON.
    RegionLag = 61,
    /// Starts a check or reports its progress on the control leader, or reads a replica for a
    /// check.
    Check = 70,
}

impl From<PeerService> for u8 {
    fn from(service: PeerService) -> Self {
        service as Self
    }
}
