//! The Headwater platform as a program. `headwater-parts` holds all of it.

/// glibc keeps most freed pages for good. `.cargo/config.toml` has jemalloc's options.
#[cfg(all(feature = "jemalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    headwater_parts::main()
}
