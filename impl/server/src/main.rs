//! The `ringleader` program.

#![forbid(unsafe_code)]

/// With the system's allocator, allocating takes an eighth of a put's processor time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Turns off transparent huge pages for this process, unless the allocator's own variable decides.
///
/// The kernel fills a huge page with zeros when it is first touched, which can hold the protocol thread for several
/// milliseconds in a virtual machine. The store touches a dozen new ones after each flush.
#[cfg(target_os = "linux")]
fn avoid_huge_pages() {
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        // A kernel that refuses this costs only latency.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

fn main() -> std::process::ExitCode {
    #[cfg(target_os = "linux")]
    avoid_huge_pages();
    ringleader::run()
}
