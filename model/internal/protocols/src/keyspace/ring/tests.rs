//! The ring against a naive reference: exhaustively for tiny rings, statistically for large ones.

use super::*;
use alloc::vec;
use core::ops::RangeInclusive;

type Node = u8;
const POSITIONS: u128 = 16;

fn tiny() -> TokenRing<Node> {
    TokenRing::new(Token(POSITIONS - 1))
}

fn ring_of(tokens: &[(u128, Node)]) -> TokenRing<Node> {
    let mut ring = tiny();
    for &(token, node) in tokens {
        ring.insert(Token(token), node);
    }
    ring
}

/// The naive reference, which finds the owner by walking clockwise one position at a time.
fn walk(placed: &[Option<Node>; 16], from: usize) -> Option<Node> {
    (from..from + 16).find_map(|position| placed[position % 16])
}

#[test]
fn a_node_owns_what_is_after_its_predecessor_up_to_itself() {
    let mut ring = TokenRing::new(Token(u128::from(u32::MAX)));
    for (token, node) in [(1000, 'A'), (2000, 'B'), (3000, 'C')] {
        ring.insert(Token(token), node);
    }
    let owner = |ring: &TokenRing<char>, token| ring.owner(Token(token)).unwrap();
    let before: Vec<char> = [500, 1500, 2500, 3500].map(|it| owner(&ring, it)).to_vec();
    assert_eq!(before, ['A', 'B', 'C', 'A']);
    assert_eq!([1000, 1001, 3000, 3001].map(|it| owner(&ring, it)), ['A', 'B', 'C', 'A']);
    ring.insert(Token(1500), 'D');
    assert_eq!([1000, 1001, 1500, 1501].map(|it| owner(&ring, it)), ['A', 'D', 'D', 'B']);
    ring.remove('B');
    assert_eq!([1501, 3000].map(|it| owner(&ring, it)), ['C', 'C']);
    assert_eq!(TokenRing::<char>::new(Token(9)).owner(Token(0)), None);
}

/// Calls `check` with every way of giving two distinct positions to each of `nodes`. The positions
/// that are already set in `placed` are kept.
fn placements(
    nodes: RangeInclusive<Node>,
    placed: &mut [Option<Node>; 16],
    check: &mut dyn FnMut(&[Option<Node>; 16]),
) {
    let Some(&node) = (!nodes.is_empty()).then(|| nodes.start()) else {
        check(placed);
        return;
    };
    let have = placed.iter().filter(|it| **it == Some(node)).count();
    let free: Vec<usize> = (0..16).filter(|it| placed[*it].is_none()).collect();
    let rest = || node + 1..=*nodes.end();
    for (nth, &a) in free.iter().enumerate() {
        placed[a] = Some(node);
        if have == 1 {
            placements(rest(), placed, check);
        } else {
            for &b in &free[nth + 1..] {
                placed[b] = Some(node);
                placements(rest(), placed, check);
                placed[b] = None;
            }
        }
        placed[a] = None;
    }
}

fn ring_with(placed: &[Option<Node>; 16]) -> TokenRing<Node> {
    let mut ring = tiny();
    for (position, node) in (0..).zip(placed) {
        if let Some(node) = *node {
            ring.insert(Token(position), node);
        }
    }
    ring
}

/// Checks `RING-1`, `RING-2` and `RING-3` for one placement of all nodes, where `joined` is the
/// node that joined last.
fn check_placement(placed: &[Option<Node>; 16], joined: Node) {
    let ring = ring_with(placed);
    let mut without = ring.clone();
    without.remove(joined);
    for position in 0..16_u8 {
        let token = Token(u128::from(position));
        let owner = ring.owner(token);
        assert_eq!(owner, walk(placed, usize::from(position)), "{placed:?} {position}");
        let before = without.owner(token);
        assert!(owner == before || owner == Some(joined), "{placed:?}: {position} moved");
        let preferred = ring.preference_list(token, 3, |node| node % 2);
        assert_eq!(preferred.first().copied(), owner);
        let zones: BTreeSet<Node> = preferred.iter().take(2).map(|node| node % 2).collect();
        assert_eq!(zones.len(), 2, "{placed:?}: {preferred:?}");
        let different: BTreeSet<Node> = preferred.iter().copied().collect();
        assert_eq!(different.len(), preferred.len(), "{placed:?}: {preferred:?}");
        assert_eq!(preferred.len(), usize::from(joined + 1).min(3));
    }
}

/// Checks the placements of `nodes` nodes that have node 0 at position 0, which covers all
/// placements up to rotation. Each is also checked rotated by half the ring. Returns the number of
/// placements.
fn check_up_to_rotation(nodes: Node) -> usize {
    let mut count = 0;
    let mut placed = [None; 16];
    placed[0] = Some(0);
    placements(0..=nodes - 1, &mut placed, &mut |placed| {
        check_placement(placed, nodes - 1);
        let mut half = *placed;
        half.rotate_right(8);
        check_placement(&half, nodes - 1);
        count += 1;
    });
    count
}

/// Checks all placements of two nodes with two tokens each on 16 positions, and those of three
/// nodes up to rotation.
#[test]
#[ignore = "slow"]
fn tiny_rings_exhaustively() {
    let mut count = 0;
    placements(0..=1, &mut [None; 16], &mut |placed| {
        check_placement(placed, 1);
        count += 1;
    });
    assert_eq!(count, 120 * 91);
    assert_eq!(check_up_to_rotation(3), 15 * 91 * 66);
}

/// Checks the placements of four nodes with two tokens each, up to rotation and up to renaming the
/// last three nodes.
#[test]
#[ignore = "slow"]
fn four_nodes_exhaustively_up_to_rotation_and_names() {
    let mut count = 0;
    let mut placed = [None; 16];
    placed[0] = Some(0);
    placements(0..=3, &mut placed, &mut |placed| {
        let first = |node| placed.iter().position(|it| *it == Some(node));
        if !(first(1) < first(2) && first(2) < first(3)) {
            return;
        }
        check_placement(placed, 3);
        count += 1;
    });
    assert_eq!(count, 15 * 91 * 66 * 45 / 6);
}

/// Checks `RING-4` for two nodes with two tokens each, inserted in different orders, including
/// tokens that collide.
#[test]
fn the_order_of_arrival_decides_nothing() {
    let orders = [[0, 1, 2, 3], [3, 2, 1, 0], [2, 0, 3, 1], [1, 3, 0, 2]];
    for code in 0..POSITIONS.pow(4) {
        let position = |nth: u32| code / POSITIONS.pow(nth) % POSITIONS;
        let tokens = [(position(0), 0), (position(1), 0), (position(2), 1), (position(3), 1)];
        let ring = ring_of(&tokens);
        for order in orders {
            assert_eq!(ring_of(&order.map(|nth| tokens[nth])), ring, "{tokens:?} {order:?}");
        }
        for (token, node) in ring.tokens() {
            let claims = tokens.iter().filter(|it| it.0 == token.0).map(|it| it.1);
            assert_eq!(Some(node), claims.min(), "{tokens:?}");
        }
    }
}

#[test]
fn a_token_outside_the_ring_is_refused() {
    assert!(!tiny().insert(Token(16), 1));
}

/// Builds a ring by adding `count` nodes one after another. `weight` returns each node's weight.
fn grown(count: u16, tokens: usize, weight: impl Fn(u16) -> u32 + Copy) -> TokenRing<u16> {
    let mut ring = TokenRing::new(Token(u128::MAX));
    for node in 0..count {
        let wanted = tokens * usize::try_from(weight(node)).unwrap();
        let given = ring.allocate(node, wanted, weight(node), weight);
        assert_eq!(given.len(), wanted);
    }
    ring
}

/// Returns the largest fraction by which any node exceeds its fair share.
fn worst(ring: &TokenRing<u16>, weight: impl Fn(u16) -> u32) -> f64 {
    let shares = ring.shares();
    let all: f64 = shares.keys().map(|node| f64::from(weight(*node))).sum();
    let excess = |(node, share): (&u16, &f64)| share * all / f64::from(weight(*node)) - 1.0;
    shares.iter().map(excess).fold(0.0, f64::max)
}

/// Builds a ring with random tokens, as the sources describe.
fn random(count: u16, tokens: u64) -> TokenRing<u16> {
    let mut ring = TokenRing::new(Token(u128::MAX));
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = || {
        // SplitMix64 (Steele, Lea & Flood 2014).
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        u128::from(mixed ^ mixed >> 31)
    };
    for node in 0..count {
        for _ in 0..tokens {
            ring.insert(Token(next() << 64 | next()), node);
        }
    }
    ring
}

/// Ownership is balanced within 5 % at 100 nodes, which random tokens cannot reach.
#[test]
fn allocated_tokens_balance_and_random_ones_do_not() {
    let even = |_: u16| 1;
    for count in [2, 3, 10, 100] {
        let worst = worst(&grown(count, 256, even), even);
        assert!(worst < 0.02, "{count} nodes: {worst}");
    }
    let drawn = worst(&random(100, 150), even);
    assert!(drawn > 0.15, "random tokens: {drawn}");
}

#[test]
fn a_thousand_nodes_balance() {
    let even = |_: u16| 1;
    let worst = worst(&grown(1000, 16, even), even);
    assert!(worst < 0.07, "{worst}");
}

/// Shares follow weights, whatever the order of joining.
#[test]
fn a_node_of_weight_three_owns_three_shares() {
    let weight = |node: u16| if node.is_multiple_of(4) { 3 } else { 1 };
    let ring = grown(100, 64, weight);
    let worst = worst(&ring, weight);
    assert!(worst < 0.05, "{worst}");
    let shares = ring.shares();
    let ratio = shares[&0] / shares[&1];
    assert!((2.8..3.2).contains(&ratio), "{ratio}");
}

/// Checks `RING-2` for allocated tokens, and that only the new node's fair share of the keys moves.
#[test]
fn whoever_joins_takes_its_share_and_moves_nothing_else() {
    let even = |_: u16| 1;
    let before = grown(10, 16, even);
    let mut after = before.clone();
    after.allocate(10, 16, 1, even);
    let step = u128::MAX / 100_000;
    let keys = (0..100_000).map(|nth| Token(nth * step));
    let moved = keys.filter(|key| before.owner(*key) != after.owner(*key));
    let owners: Vec<Option<u16>> = moved.map(|key| after.owner(key)).collect();
    assert!(owners.iter().all(|it| *it == Some(10)));
    // About one key in eleven should move.
    assert!((8_600..9_500).contains(&owners.len()), "{} of 100,000 keys", owners.len());
}

#[test]
fn a_full_ring_gives_what_it_has() {
    let mut ring = tiny();
    let first = ring.allocate(0, 2, 1, |_| 1);
    assert_eq!(first, [Token(0), Token(7)]);
    let second = ring.allocate(1, 20, 1, |_| 1);
    assert_eq!(second.len(), 14, "two positions are taken");
    assert_eq!(ring.allocate(2, 1, 1, |_| 1), vec![]);
}

/// `as_f64` takes every 32-bit part of a number into account.
#[test]
fn large_numbers_are_near_enough() {
    let power = |exponent: i32| (0..exponent).fold(1.0_f64, |power, _| power * 2.0);
    for (number, expected) in [
        (0, 0.0),
        (4, 4.0),
        (3 << 32 | 4, 3.0 * power(32) + 4.0),
        (2 << 64 | 3 << 32, 2.0 * power(64) + 3.0 * power(32)),
        (5 << 96 | 2 << 64, 5.0 * power(96) + 2.0 * power(64)),
    ] {
        assert!((as_f64(number) - expected).abs() < 0.5, "{number}: {}", as_f64(number));
    }
}

#[test]
fn shares_are_of_the_whole_circle() {
    for (tokens, expected) in
        [(&[(7, 1)][..], 1.0), (&[(3, 1), (11, 2)], 0.5), (&[(3, 1), (7, 2)], 0.75)]
    {
        let share = ring_of(tokens).shares()[&1];
        assert!((share - expected).abs() < 1e-9, "{tokens:?}: {share}");
    }
}

#[test]
fn the_circle_goes_on_after_its_end() {
    let to = |from, distance| wrap(Token(from), distance, Token(9)).0;
    assert_eq!([to(2, 3), to(8, 1), to(8, 2), to(8, 5), to(9, 1)], [5, 9, 0, 3, 0]);
}

/// Even a new node that should own nearly the whole ring leaves at least one position of each
/// interval that it cuts to the old owner.
#[test]
fn an_owner_keeps_the_end_of_its_interval() {
    let mut ring = TokenRing::new(Token(9_999));
    ring.insert(Token(4_999), 'A');
    ring.insert(Token(9_999), 'A');
    assert_eq!(ring.allocate('B', 1, 99, |_| 1), [Token(9_998)]);
    assert_eq!(ring.owner(Token(9_999)), Some('A'));
}

#[test]
fn a_position_is_won_by_the_lower_id() {
    let mut ring = tiny();
    assert_eq!([5, 7, 3].map(|node| ring.insert(Token(1), node)), [true, false, true]);
    assert_eq!(ring.owner(Token(1)), Some(3));
}

/// With six nodes in only two zones, the preference list still has the requested length.
#[test]
fn a_preference_list_is_filled_up_from_known_zones() {
    let ring = ring_of(&[(0, 1), (2, 2), (4, 3), (6, 4), (8, 5), (10, 6)]);
    assert_eq!(ring.preference_list(Token(0), 5, |node| node % 2), [1, 2, 3, 4, 5]);
    assert_eq!(ring.preference_list(Token(0), 1, |node| node % 2), [1]);
}
