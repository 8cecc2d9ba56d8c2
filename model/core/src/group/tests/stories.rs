//! Golden transcript tests. The stories are in `stories/*.txt`, written in the language of
//! [`crate::group::script`].
//!
//! A file holds comments (`#`), commands (`> `) and, below each command, its expected output.
//! `UPDATE_EXPECT=1 cargo test -p ringleader-core` regenerates the files; review the diff
//! afterward.

use super::std::{env, fs, path::PathBuf};
use crate::group::script::{Stage, with_every_story};
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

/// Runs the story, and compares its transcript with the file.
fn tell(name: &str) {
    let path = directory().join(format!("{name}.txt"));
    let expected = fs::read_to_string(&path).expect("a story for every test");
    let mut lines = Vec::new();
    let mut stage = Stage::new();
    for line in expected.lines() {
        let command = line.strip_prefix("> ");
        if command.is_some() || line.starts_with('#') || line.is_empty() {
            lines.push(line.to_string());
        }
        let happened = command.map_or_default(|command| stage.command(command));
        lines.extend(happened.iter().map(|it| format!("  {it}")));
    }
    let told = lines.join("\n") + "\n";
    if env::var_os("UPDATE_EXPECT").is_some() {
        fs::write(&path, told).expect("a writable source tree");
        return;
    }
    let difference = expected.lines().zip(told.lines()).position(|(old, new)| old != new);
    let first = difference.unwrap_or(expected.lines().count().min(told.lines().count())) + 1;
    assert!(
        told == expected,
        "the story {name} differs from line {first} on; \
         UPDATE_EXPECT=1 accepts what is told now:\n{told}"
    );
}

fn directory() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "src/group/tests/stories"].iter().collect()
}

macro_rules! stories {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                tell(stringify!($name));
            }
        )*

        #[test]
        fn every_story_is_told() {
            let names = [$(stringify!($name)),*];
            for file in fs::read_dir(directory()).expect("a directory of stories") {
                let path = file.expect("a readable directory").path();
                let name = path.file_stem().expect("a file name").to_string_lossy().into_owned();
                assert!(names.contains(&name.as_str()), "no test tells {name}");
            }
        }
    };
}

with_every_story!(stories);
