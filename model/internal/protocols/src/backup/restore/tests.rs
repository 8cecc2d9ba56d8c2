//! Tests of the cases that the model `restore-time` leaves out: several clusters, reused names, and
//! archives of early releases.

use super::{Kind, Note, Plan, Refusal, Selection, Source, Time, Wanted, Writer};
use crate::backup::common_time::NAMED_MAX;
use crate::history::{Era, Generation};

/// The series of a table that was created when the series began. Times are in seconds.
fn series(cluster: &'static str, table: &'static str, from: u64, to: u64) -> Source<'static, u8> {
    Source {
        kind: Kind::Series,
        is_included: true,
        table: Some(table),
        table_id: Some(table.as_bytes()[0] ^ cluster.as_bytes()[0]),
        generation: None,
        table_created_ms: from * 1_000,
        is_restored: false,
        writer: Some(Writer { cluster, era: Era(0), branch: 1, since_ms: 0 }),
        times: Some((from * 1_000, to * 1_000)),
        is_damaged: false,
        started_ms: None,
        has_recovery: true,
        common_ms: None,
        named: &[],
    }
}

fn select(all: &[Source<'static, u8>], table: &str, cluster: &str, time: Time) -> Selection {
    let wanted = Wanted { cluster: Some(cluster), now_ms: u64::MAX, time, ..Wanted::default() };
    let wanted = Wanted { allows_split: true, ..wanted };
    Plan::new(all, NAMED_MAX).select((false, table), wanted)
}

#[test]
fn a_time_before_a_disaster_comes_from_the_lost_cluster() {
    let refused = Selection::Refused(Refusal::TwoClusters(0, 1));
    for (created, is_restored, expected) in
        [(100, true, Selection::From(0, 50_000, None)), (100, false, refused), (70, true, refused)]
    {
        let all = [
            series("lost", "a", 0, 90),
            Source { is_restored, ..series("new", "a", created, 200) },
        ];
        assert_eq!(select(&all, "a", "new", Time::At(50_000)), expected);
    }
}

#[test]
fn a_table_that_only_an_earlier_cluster_has_archived_is_behind() {
    let restored = Source { is_restored: true, ..series("new", "a", 100, 200) };
    let all = [series("lost", "a", 0, 88), series("lost", "b", 0, 90), restored];
    let from = |note| Selection::From(1, 88_000, Some(note));
    assert_eq!(select(&all, "b", "third", Time::Common), from(Note::Behind(200_000)));
    assert_eq!(
        select(&all, "b", "new", Time::Common),
        from(Note::SetBack(90_000)),
        "a resumed run"
    );
}

#[test]
fn a_round_vouches_only_for_the_series_of_its_own_branch_or_of_none() {
    let on = |branch, source| {
        let writer = Some(Writer { cluster: "lost", era: Era(0), branch, since_ms: 0 });
        Source { writer, table_id: Some(u8::from(branch == 2)), ..source }
    };
    let busy =
        Source { common_ms: Some(200_000), named: &[(0, 90_000)], ..series("lost", "b", 0, 200) };
    for (branch, unix_ms, note) in [(0, 200_000, None), (1, 90_000, Some(Note::SetBack(200_000)))] {
        let all = [on(branch, series("lost", "a", 0, 90)), on(2, busy)];
        assert_eq!(select(&all, "b", "new", Time::Common), Selection::From(1, unix_ms, note));
    }
}

#[test]
fn without_a_recorded_common_time_only_busy_tables_set_the_others_back() {
    let all = [("a", 2_000), ("b", 1_998), ("c", 1_500)].map(|it| series("old", it.0, 0, it.1));
    let expected = [
        Selection::From(0, 1_998_000, Some(Note::SetBack(2_000_000))),
        Selection::From(1, 1_998_000, None),
        Selection::From(2, 1_500_000, Some(Note::Behind(1_998_000))),
    ];
    assert_eq!(["a", "b", "c"].map(|it| select(&all, it, "new", Time::Common)), expected);
}

#[test]
fn a_later_generation_wins_against_a_later_date_unless_a_rollback_has_undone_it() {
    let live = Source {
        table_id: Some(2),
        generation: Some(Generation::new(Era(0), 2)),
        ..series("lost", "a", 80, 90)
    };
    for (era, expected) in [(0, Selection::From(1, 90_000, None)), (1, Selection::Deleted(100_000))]
    {
        let deleted = Source {
            kind: Kind::SystemBackup,
            has_recovery: false,
            generation: Some(Generation::new(Era(0), 1)),
            writer: Some(Writer { cluster: "lost", era: Era(era), branch: 1, since_ms: 0 }),
            ..series("lost", "a", 100, 100)
        };
        assert_eq!(select(&[deleted, live], "a", "new", Time::Common), expected);
    }
}
