//! Tests of the stamps of global tables, for cases that their models do not reach.

use ringleader_protocols::global::{MemberId, Stamp};

#[test]
fn the_later_of_two_concurrent_writes_wins() {
    let replaced = Stamp::default().next(5, MemberId(7));
    for (first, second) in [(MemberId(7), MemberId(9)), (MemberId(9), MemberId(7))] {
        assert!(replaced.next(10, first) < replaced.next(20, second));
    }
}
