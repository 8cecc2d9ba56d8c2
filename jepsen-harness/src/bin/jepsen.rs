//! The program `jepsen`.

fn main() -> std::process::ExitCode {
    jepsen_harness::programs::jepsen()
}
