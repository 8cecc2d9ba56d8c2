//! The `ringleader` program.

#![forbid(unsafe_code)]

/// With the system's allocator, allocating takes an eighth of a put's processor time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    ringleader::run()
}
