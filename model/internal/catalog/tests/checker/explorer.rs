//! Tests that the browser explorer presents the checker's world in text and diagrams.

use ringleader_checker::protocols::group::{GroupProtocol, catalog};
use ringleader_checker::report::explorer::Explorer;
use stateright::{Checker, Model};

fn explorer(name: &str) -> Explorer<GroupProtocol> {
    let entry = catalog::quick().into_iter().find(|it| it.name == name).expect("a quick model");
    Explorer(entry.world_with_names())
}

#[test]
fn choices_are_offered_in_words() {
    let explorer = explorer("crash");
    let steps = explorer.next_steps(&explorer.init_states()[0]);
    let words: Vec<_> = steps.iter().map(|(it, _)| explorer.format_action(it)).collect();
    assert!(words.contains(&"node 2: no leader heard: campaigns".to_owned()), "{words:?}");
}

#[test]
fn it_is_the_same_world_and_its_pictures_bring_their_style() {
    let done = explorer("alone").checker().spawn_bfs().join();
    assert_eq!(done.unique_state_count(), 30);
    let (_, path) = done.discoveries().into_iter().next().unwrap();
    assert!(done.model().as_svg(path).unwrap().contains("<style>"));
}
