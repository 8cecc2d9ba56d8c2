//! Tests what the launcher builds and runs for `cargo verify`, with scripts in place of cargo and the programs.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Prints its arguments, and "builds" each requested program by copying a script.
const CARGO: &str = r#"#!/bin/sh
shift 4
echo "cargo $*"
for name in "$@"; do [ "$name" = --bin ] || cp "$name.sh" "debug/$name"; done
"#;
const MODEL: &str = "#!/bin/sh\necho results; exit $MODEL_EXIT\n";
const VERIFY: &str = "#!/bin/sh\necho verify $1 $([ -f \"$2\" ] && cat \"$2\")\n";

// This is one test, because a script cannot be executed while another thread's child process has it open for writing.
#[test]
fn only_the_first_plain_verify_checks_the_models_before_it_is_built() {
    let stage = Path::new(env!("CARGO_TARGET_TMPDIR")).join("launcher");
    let _ = fs::remove_dir_all(&stage);
    fs::create_dir_all(stage.join("debug")).unwrap();
    fs::hard_link(env!("CARGO_BIN_EXE_launch"), stage.join("debug/launch")).unwrap();
    for (name, script) in [("cargo", CARGO), ("model.sh", MODEL), ("verify.sh", VERIFY)] {
        fs::write(stage.join(name), script).unwrap();
        fs::set_permissions(stage.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let launch = |arguments: &[&str], model_exit: &str| {
        let output = Command::new(stage.join("debug/launch"))
            .args(arguments)
            .current_dir(&stage)
            .env("CARGO", stage.join("cargo"))
            .env("MODEL_EXIT", model_exit)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let (checker, both) = ("cargo --bin model\n", "cargo --bin model --bin verify\n");

    assert_eq!(launch(&["verify"], "0"), format!("{checker}{both}verify --explored results\n"));
    assert_eq!(launch(&["verify"], "0"), format!("{both}verify\n"), "a later run");

    fs::remove_file(stage.join("debug/verify")).unwrap();
    assert_eq!(launch(&["verify"], "1"), format!("{checker}{both}verify\n"), "a violation");

    fs::remove_file(stage.join("debug/verify")).unwrap();
    assert_eq!(launch(&["verify", "--help"], "0"), format!("{both}verify --help\n"));
}
