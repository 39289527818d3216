//! The steps of `cargo xtask ci` and `cargo xtask release-check`.

pub(super) struct Step {
    pub(super) name: &'static str,
    /// A line for the shell, in the root of the repository.
    pub(super) command: &'static str,
    /// Git's pathspecs for the files that can change the result, besides [`TOOLING`].
    /// A step without any always runs.
    pub(super) inputs: &'static [&'static [&'static str]],
    /// A later step of the same lane, all of whose checks this one runs too.
    pub(super) includes: Option<&'static Self>,
}

pub(super) const fn step(
    name: &'static str,
    command: &'static str,
    inputs: &'static [&'static [&'static str]],
) -> Step {
    Step { name, command, inputs, includes: None }
}

/// The inputs of every step.
pub(super) const TOOLING: &[&str] = &["Cargo.toml", "Cargo.lock", ".cargo", ".ci", "xtask"];

// These name what they leave out, so that a new crate or folder is an input by default.
const CODE: &[&str] = &[".", ":!docs", ":!*.md"];
const CRATES: &[&str] = &["crates", ":!crates/*/README.md"];
const NO_TESTS: &[&str] = &[":!crates/*/tests/*"];
const NO_AGENT: &[&str] =
    &[":!crates/agent/src", ":!crates/agent/page", ":!crates/agent/tests", ":!e2e"];
const NO_SIMULATOR: &[&str] = &[":!crates/sim/src", ":!crates/sim/scenarios"];
const NO_LIBRARY: &[&str] = &[
    ":!crates/mingle",
    ":!crates/store",
    ":!crates/council",
    ":!crates/services",
    ":!crates/test",
];
const INTEROP: &[&[&str]] = &[CRATES, NO_TESTS, &["interop", "bench/peers/go", ":!*.md"]];

/// The steps that all others wait for.
pub(super) const FIRST: &[Step] = &[
    step("fmt", "cargo fmt --all --check", &[]),
    step("tidy", "cargo xtask tidy", &[]),
    step("build", "cargo test --workspace --no-run", &[]),
];

/// The lists of steps that run at the same time, each with its niceness. Most steps wait for other
/// processes, so a single list would leave the machine idle. But more than two lists with real nodes
/// starve those, and so the other two only compute. They compile outside of `target/debug`,
/// because Cargo locks that folder during a build.
pub(super) const LANES: [(u8, &[Step]); 4] = [(0, LIVE), (3, TESTS), (19, LINTS), (19, BUILDS)];

/// The steps with the programs of others, and with deadlines in real time.
const LIVE: &[Step] = &[
    step("interop", "cargo xtask interop", INTEROP),
    step("chaos", "cargo xtask chaos", INTEROP),
    step("council", "cargo xtask council", INTEROP),
    // The shared build directory already contains the library with QUIC, so only the agent compiles
    // again. Its own target directory keeps that agent from replacing the one that other steps run.
    step(
        "system",
        "CARGO_BUILD_BUILD_DIR=${CARGO_TARGET_DIR:-target} cargo test --target-dir target/quic \
         --workspace --features mingle-agent/quic --test namespaces --test proxies -- --nocapture",
        &[CRATES, &["deploy"]],
    ),
    step("manual", "cargo test --workspace --test docs", &[&["."]]),
    step(
        "python",
        "cargo xtask python",
        &[CRATES, NO_TESTS, NO_SIMULATOR, &["python", "docs", "README.md"]],
    ),
    step(
        "clients",
        "cargo xtask clients",
        &[
            CRATES,
            NO_TESTS,
            NO_SIMULATOR,
            &["*.py", "interop/clients", "deploy/services", "docs/reference/consul.md"],
        ],
    ),
    step("api", "cargo xtask api", &[CRATES, NO_TESTS, NO_SIMULATOR]),
];

const TESTS: &[Step] = &[
    // It comes first because it suffers least from `interop`.
    step("soak", "cargo xtask soak --count --operations 3000", INTEROP),
    Step {
        includes: Some(&AGENT),
        ..step("test", "cargo test --workspace --no-fail-fast", &[CODE, NO_AGENT])
    },
    AGENT,
    step("reference", "cargo test -q --workspace --tests -- reference:: the_manual_", &[]),
    step("types", "cargo xtask types", &[&["*.py", "e2e", "crates/agent/page"]]),
    step("e2e", "cargo xtask e2e", &[CRATES, NO_TESTS, NO_SIMULATOR, &["e2e"]]),
];

/// No package uses the agent, so only its own tests notice a change of it.
const AGENT: Step =
    step("agent", "cargo test --workspace --no-fail-fast --bin mingle --test cli", &[CODE]);

const LINTS: &[Step] = &[
    step(
        "clippy",
        "cargo clippy --target-dir target/lint --workspace --all-targets --all-features \
         --test docs --test namespaces --test proxies -- -D warnings",
        &[CODE],
    ),
    step(
        "doc",
        "RUSTDOCFLAGS=-Dwarnings cargo doc --target-dir target/lint --workspace --no-deps \
         --all-features",
        &[CODE],
    ),
    step("features", "cargo xtask features", &[CRATES, NO_TESTS]),
    step("systems", "cargo xtask systems", &[CRATES, NO_TESTS]),
    step("deny", "cargo xtask deny", &[]),
];

const BUILDS: &[Step] = &[
    step(
        "worlds",
        "MINGLE_TESTS=long cargo test --workspace --test worlds",
        &[CRATES, NO_AGENT, NO_LIBRARY],
    ),
    // These seeds include every feature, every kind of churn and every kind of fault.
    step(
        "swarm",
        "MINGLE_SEED=1..17 cargo test --workspace --test swarm -- --nocapture",
        &[CRATES, NO_AGENT, NO_SIMULATOR],
    ),
    step(
        "guard",
        "cargo xtask bench guard",
        &[CRATES, NO_TESTS, NO_AGENT, NO_LIBRARY, &["bench", ":!*.md"]],
    ),
    step(
        "downstream",
        "cargo xtask downstream",
        &[
            CRATES,
            NO_AGENT,
            NO_SIMULATOR,
            &[
                "docs/start/library.md",
                "docs/guides/library/embedding.md",
                "docs/guides/library/testing.md",
                "docs/guides/library/tower.md",
            ],
        ],
    ),
];

/// The steps that only `cargo xtask release-check` runs.
pub(super) const RELEASE: &[Step] = &[
    step("released", "cargo xtask interop --released", &[]),
    step("all-features", "cargo xtask features --all", &[]),
    step("separate", "cargo xtask separate", &[]),
    step("book", "cargo xtask book", &[]),
    step("package", "cargo xtask package", &[]),
    step("arm64", "cargo xtask systems --arm64", &[]),
    step("alerts", "cargo xtask alerts", &[]),
    step("otel", "cargo xtask otel", &[]),
    step("pressure", "cargo xtask bench pressure", &[]),
    step("mutate", "cargo xtask mutate --all", &[]),
    step("replicas", "cargo run --release -p mingle-sim -- replicas --seeds 1000000", &[]),
    step("services", "cargo run --release -p mingle-sim -- services --seeds 10000", &[]),
    step("leases", "cargo run --release -p mingle-sim -- leases --seeds 100000", &[]),
    // The test measures the heap of its process, so each core needs its own.
    step(
        "long-swarm",
        "seq 0 100 9900 | xargs -P$(nproc) -I% sh -c 'MINGLE_SEED=%..$((% + 100)) \
         cargo test --profile swarm -p mingle-test --test swarm -- --nocapture'",
        &[],
    ),
    step("kills", "KILLS=1000 cargo test --workspace --test store kills", &[]),
    step(
        "long-tests",
        "MINGLE_TESTS=long cargo test --workspace --test busy --test many --test cli",
        &[],
    ),
    step(
        "long-links",
        "MINGLE_TESTS=long cargo test --workspace --features mingle-agent/quic --test namespaces \
         -- slow_link --nocapture",
        &[],
    ),
    step("long-count", "cargo xtask soak --count", &[]),
    step("long-api", "cargo xtask api --examples 300", &[]),
    step("long-clients", "cargo xtask clients --sequences 1000 test_differences", &[]),
    step("long-chaos", "cargo xtask chaos --long", &[]),
    step("long-council", "cargo xtask council --release --runs 1000 --jobs 16", &[]),
    step("long-soak", "cargo xtask soak", &[]),
];

/// The programs that tests use, and the Debian packages that contain them.
pub(super) const TOOLS: &[(&str, &str)] = &[
    ("faketime", "faketime"),
    ("dig", "bind9-dnsutils"),
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("unshare", "util-linux"),
    ("curl", "curl"),
    ("openssl", "openssl"),
    ("pkill", "procps"),
    ("strace", "strace"),
    ("python3", "python3"),
    ("/usr/share/zoneinfo/Europe/Berlin", "tzdata"),
    ("nginx", "nginx"),
    ("haproxy", "haproxy"),
];
