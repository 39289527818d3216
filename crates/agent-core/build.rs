//! Lets debug builds count allocations, so the agent of the tests also serves `cargo xtask soak --count`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("PROFILE").is_ok_and(|profile| profile != "release") {
        println!("cargo::rustc-cfg=feature=\"count-allocations\"");
    }
}
