//! Backward reachability, by which every search for traps ends.
//!
//! Source: AG EF in CTL (Clarke & Emerson 1981).

/// Returns, for each state, whether a path leads from it to a goal. `edges` holds each step as
/// `(to, from)`, and `is_goal` has an element for each state.
#[must_use]
pub fn escapes(mut edges: Vec<(u32, u32)>, is_goal: Vec<bool>) -> Vec<bool> {
    edges.sort_unstable();
    let mut open: Vec<u32> = (0..).zip(&is_goal).filter(|it| *it.1).map(|it| it.0).collect();
    let mut escapes = is_goal;
    while let Some(to) = open.pop() {
        let first = edges.partition_point(|edge| edge.0 < to);
        for &(_, from) in edges[first..].iter().take_while(|edge| edge.0 == to) {
            if !std::mem::replace(&mut escapes[from as usize], true) {
                open.push(from);
            }
        }
    }
    escapes
}
