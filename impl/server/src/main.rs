//! The `ringleader` program.

#![forbid(unsafe_code)]

/// The global allocator. With the system allocator, allocation would take an eighth of a put's CPU
/// time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Turns off transparent huge pages for this process, unless `MIMALLOC_ALLOW_THP` is set.
///
/// The kernel zeroes a huge page when it is first touched, which can stall the protocol thread for
/// several milliseconds in a virtual machine. The store touches a dozen new huge pages after each
/// flush.
#[cfg(target_os = "linux")]
fn avoid_huge_pages() {
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        // Ignore a failure, because its only cost is latency.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

fn main() -> std::process::ExitCode {
    #[cfg(target_os = "linux")]
    avoid_huge_pages();
    ringleader::run()
}
