//! The steps of `cargo xtask ci`.

pub(super) struct Step {
    pub(super) name: &'static str,
    /// A line for the shell, in the root of the repository.
    pub(super) command: &'static str,
    /// Git's pathspecs for the files that can change the result, besides Cargo's and xtask's.
    /// A step without any always runs.
    pub(super) inputs: &'static [&'static [&'static str]],
    /// A later step of the same lane, all of whose checks this one runs too.
    pub(super) includes: Option<&'static Self>,
    /// A line for the shell that prints a line for each part of a long step. The command runs once
    /// for each, with the line's last word instead of `PART`. A later run skips the parts that passed.
    pub(super) parts: Option<&'static str>,
    /// Whether one part runs on each core.
    pub(super) is_parallel: bool,
}

impl Step {
    pub(super) const fn in_parts(self, parts: &'static str) -> Self {
        Self { parts: Some(parts), ..self }
    }
}

/// Lists of steps that run at the same time, each with its niceness.
pub(super) type Lanes = &'static [(u8, &'static [Step])];

pub(super) const fn step(
    name: &'static str,
    command: &'static str,
    inputs: &'static [&'static [&'static str]],
) -> Step {
    Step { name, command, inputs, includes: None, parts: None, is_parallel: false }
}

// These name what they leave out, so that a new crate or folder is an input by default.
const CODE: &[&str] = &[".", ":!docs", ":!*.md"];
pub(super) const CRATES: &[&str] = &["crates", ":!crates/*/README.md", ":!crates/sim/mutations"];
const NO_XTASK: &[&str] = &[":!xtask", ":!.ci", ":!crates/sim/mutations"];
pub(super) const NO_TESTS: &[&str] = &[":!crates/*/tests/*"];
pub(super) const NO_AGENT: &[&str] =
    &[":!crates/agent/src", ":!crates/agent-*", ":!crates/agent/tests", ":!e2e"];
pub(super) const NO_SIMULATOR: &[&str] = &[":!crates/sim/src", ":!crates/sim/scenarios"];
pub(super) const NO_LIBRARY: &[&str] = &[
    ":!crates/core",
    ":!crates/mingle",
    ":!crates/store",
    ":!crates/council",
    ":!crates/services",
    ":!crates/test",
];
pub(super) const INTEROP: &[&[&str]] =
    &[CRATES, NO_TESTS, &["interop", ":!interop/clients", "bench/peers/go", ":!*.md"]];
pub(super) const PROGRAM: &[&[&str]] = &[CRATES, NO_TESTS, NO_SIMULATOR];
pub(super) const SIMULATED: &[&[&str]] =
    &[CRATES, NO_AGENT, NO_SIMULATOR, &[":!crates/mingle/tests", ":!crates/proto/tests"]];
pub(super) const CLIENTS: &[&[&str]] = &[
    CRATES,
    NO_TESTS,
    NO_SIMULATOR,
    &["*.py", ":!xtask", "interop/clients", "deploy/services", "docs/reference/consul.md"],
];

/// The steps that all others wait for.
pub(super) const FIRST: &[Step] = &[
    step("fmt", "cargo fmt --all --check", &[]),
    step("tidy", "cargo xtask tidy", &[]),
    step("build", "cargo test --workspace --no-run", &[]),
];

/// Most steps wait for other processes, so a single lane would leave the machine idle. But more than
/// two lanes with real nodes starve those, and so the others only compute. Those use about one core
/// each, and compile outside of `target/debug`, because Cargo locks that folder during a build.
pub(super) const LANES: Lanes =
    &[(0, LIVE), (3, TESTS), (19, LINTS), (19, PROTOCOLS), (19, LIBRARY)];

/// The steps with the programs of others, or with deadlines in real time.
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
    step("clients", "cargo xtask clients", CLIENTS),
    step("api", "cargo xtask api", PROGRAM),
    step("types", "cargo xtask types", &[&["*.py", "e2e", "crates/agent-daemon/page"]]),
    step("e2e", "cargo xtask e2e", &[CRATES, NO_TESTS, NO_SIMULATOR, &["e2e"]]),
    // Their agents have leases of a few seconds, which expire while other live steps load the machine.
    Step {
        includes: Some(&AGENT),
        // The steps `swarm` and `worlds` run the skipped tests, with these seeds and more.
        ..step(
            "test",
            "cargo test --workspace --no-fail-fast -- --skip no_seed_breaks_a_guarantee \
             --skip swarm::random_worlds_pass --skip swarm::seeds_that_failed_once_pass \
             --skip scenarios::every_regression_scenario_passes",
            &[CODE, NO_AGENT, NO_XTASK],
        )
    },
    AGENT,
    // The release check repeats it after any change of the agent.
    step("windows", "cargo xtask windows", &[&["crates/agent-base/src/process/windows"]]),
];

const TESTS: &[Step] = &[
    // It comes first because it suffers least from `interop`.
    step("soak", "cargo xtask soak --count --operations 3000", INTEROP),
    step("xtask", "cargo test -q --workspace --bin xtask --test commands", &[]),
    step("reference", "cargo test -q --workspace --tests -- reference:: the_manual_", &[]),
];

/// No package uses the agent, so only its own tests notice a change of it.
const AGENT: Step =
    step("agent", "cargo test --workspace --no-fail-fast --lib --test cli", &[CODE, NO_XTASK]);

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
    step("no-features", "cargo xtask features --none", &[CRATES, NO_TESTS]),
    // Only these libraries have features. The steps above compile their use of the others' code, both
    // with all features and without any.
    step(
        "features",
        "cargo xtask features",
        &[&[
            "crates/core/src",
            "crates/serf-core/src",
            "crates/services/src",
            "crates/*/Cargo.toml",
        ]],
    ),
    step("systems", "cargo xtask systems", &[CODE]),
    step("deny", "cargo xtask deny", &[]),
];

const PROTOCOLS: &[Step] = &[
    step(
        "worlds",
        "MINGLE_TESTS=long cargo test --workspace --test worlds",
        &[CRATES, NO_AGENT, NO_LIBRARY],
    ),
    step(
        "guard",
        "cargo xtask bench guard",
        &[CRATES, NO_TESTS, NO_AGENT, NO_LIBRARY, &["bench", ":!*.md"]],
    ),
];

const LIBRARY: &[Step] = &[
    // These seeds include every feature, every kind of churn and every kind of fault.
    step(
        "swarm",
        "MINGLE_SEED=1..17 cargo test --workspace --test swarm -- --nocapture",
        SIMULATED,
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
                "docs/guides/library/features.md",
                "docs/guides/library/testing.md",
                "docs/guides/library/tower.md",
            ],
        ],
    ),
];

/// Runs a part of `cargo xtask package` with the agent of the tests. It avoids the alias, which would
/// make most of xtask an input.
macro_rules! in_engine {
    ($part:literal) => {
        concat!(
            "cargo build --workspace --bins --test list && target=${CARGO_TARGET_DIR:-target} && \
             $target/debug/xtask package --agent $target/debug/mingle --only ",
            $part
        )
    };
}

/// The steps that run after the lanes, because their clusters need the whole machine. Only their own
/// files repeat them. The release check runs the same tests with the static binary instead.
pub(super) const LAST: &[Step] = &[
    step(
        "podman",
        in_engine!("container"),
        &[ENGINES, &["deploy/compose", "docs/operating/containers.md"]],
    ),
    step("pods", in_engine!("PART"), &[ENGINES, &["deploy/kubernetes"]])
        .in_parts("printf '%s\\n' kubernetes kubernetes-upgrade"),
];

const ENGINES: &[&str] = &["deploy/container", "xtask/src/package/engines*"];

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
