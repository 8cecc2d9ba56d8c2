//! The list of the stories (scripted scenarios) in `../tests/stories`. The tests compare their
//! transcripts with the stored ones, and `cargo prove` checks their steps against the proved
//! protocol.

/// Calls a macro with the names of all stories.
macro_rules! with_every_story {
    ($called:ident) => {
        $called! {
            first_election
            followers_commit_before_the_leader
            promises_wait_for_the_disk
            deposed_leader_answers_unknown
            conflict_replaced_in_one_io
            figure_7
            figure_8
            read_index_round
            read_waits_for_own_term
            a_change_completes_a_round
            heartbeat_finds_a_lost_append
            released_entries_come_from_disk
            group_of_one
            a_cut_follower_does_not_depose
            the_pre_vote_window_expires
            a_deaf_leader_steps_down
            lease_from_the_time_of_sending
            a_read_after_a_pause_is_confirmed
            a_promise_outlasts_its_lease
            a_restart_waits_out_its_promise
            leadership_is_handed_over
            a_transfer_that_fails_gives_the_lease_up
            eventual_reads_on_any_replica
            unacknowledged_entries_are_bounded
            crash_keeps_the_vote
            late_messages_take_nothing_back
            a_replica_joins
            a_change_waits_for_an_own_commit
            a_removed_leader_leaves
            a_removed_replica_is_not_heard
            one_of_two_leaves
            a_learner_gets_the_state
            a_candidate_pulls
            a_pulled_configuration_elects_nobody
            a_log_replica_joins
        }
    };
}

#[cfg(test)]
pub(in crate::group) use with_every_story;

macro_rules! list {
    ($($name:ident)*) => {
        /// The name and the text of each story. A line that begins with `> ` is a command.
        pub const STORIES: &[(&str, &str)] = &[$(
            (stringify!($name), include_str!(concat!("../tests/stories/", stringify!($name), ".txt")))
        ),*];
    };
}

with_every_story!(list);
