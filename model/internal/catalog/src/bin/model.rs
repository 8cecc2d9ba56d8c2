//! The program `model`.

/// The models of whole nodes allocate much, and take about a tenth less time with this allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    ringleader_catalog::command::model()
}
