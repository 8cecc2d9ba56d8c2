//! Tests of the control plane's state after a recovery.

use ringleader_core::group::Membership;
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};
use ringleader_protocols::control::{Overview, Record, State};
use ringleader_protocols::host::{GroupId, Member, NodeId, PeerList};
use ringleader_protocols::recovery::{Rebuild, Recovery, Survivor};

#[test]
fn a_home_group_of_which_nothing_is_known_regains_up_to_three_of_the_lost_copies() {
    let member = Member::new(ReplicaId(0), NodeId(70), 1, 1);
    let peers = PeerList::new(1, vec![member]);
    let members: Membership = peers.membership();
    let (term, start) = (Term(1), LogIndex::ZERO);
    let end = LogEnd { term, index: LogIndex(1) };
    let (is_log, is_halted, founders) = (false, false, members);
    let recreated =
        Survivor { member, is_log, is_halted, peers, members, founders, term, start, end };
    for (lost, copies) in [(0, 1), (1, 1), (2, 2), (4, 3)] {
        let recovery = Recovery { number: 1, fenced: (0..lost).map(NodeId).collect() };
        let mut rebuild = Rebuild::new(&recovery, State::default(), Overview::default());
        (0..lost).for_each(|it| rebuild.note_node(NodeId(it)));
        rebuild.keep_group(GroupId(0), &recreated, std::slice::from_ref(&recreated), None);
        let records = rebuild.finish().into_iter().flat_map(|it| it.records);
        let wanted = records.filter_map(|it| {
            if let Record::Group(_, Some(group)) = it { Some(group.shape.storage) } else { None }
        });
        assert_eq!(wanted.collect::<Vec<_>>(), [copies], "{lost} nodes are lost");
    }
}
