//! The program `verify`.

fn main() -> std::process::ExitCode {
    jepsen_harness::programs::verify()
}
