//! The steps that only `cargo xtask release-check` runs. Together with those of CI, they have a
//! budget of eight core hours.

use super::steps::{
    CLIENTS, CRATES, INTEROP, Lanes, NO_AGENT, NO_LIBRARY, NO_SIMULATOR, NO_TESTS, PROGRAM,
    SIMULATED, Step, step,
};

/// The first lane mostly waits, and the others use the CPU time that it leaves. The swarm has the
/// lowest priority, because it can still use all cores when the other lanes have ended.
pub(super) const LANES: Lanes = &[(0, LIVE), (8, BUILDS), (13, PROTOCOLS), (19, LIBRARY)];

/// Runs a command after the build of the one optimised agent that all steps share, `$agent`.
/// If that agent named the real commit, each new one would compile it again.
macro_rules! optimised {
    ($command:literal) => {
        concat!(
            "agent=${CARGO_TARGET_DIR:-target}/release/mingle; MINGLE_COMMIT=unreleased \
             nice -n8 cargo build --release --features count-allocations,quic && ",
            $command
        )
    };
}

/// Runs the simulator of `cargo xtask mutate` without a mutation, which saves an optimised build.
macro_rules! simulator {
    ($arguments:literal) => {
        concat!(
            "cargo xtask mutate --baseline --seeds 1 && \
             ${CARGO_TARGET_DIR:-target}/mutate/target/release/mingle-sim ",
            $arguments
        )
    };
}

const LIVE: &[Step] = &[
    step("released", "cargo xtask interop --released", INTEROP),
    step(
        "long-soak",
        optimised!("MINGLE_COMMIT=unreleased cargo xtask soak"),
        &[
            CRATES,
            NO_TESTS,
            &["interop", ":!interop/clients", "python", "deploy/systemd", ":!*.md"],
        ],
    ),
    step("long-count", optimised!("MINGLE_AGENT=$agent cargo xtask soak --count"), INTEROP),
    step(
        "alerts",
        optimised!("cargo xtask alerts --agent $agent"),
        &[CRATES, NO_TESTS, NO_SIMULATOR, &["deploy"]],
    ),
    step("long-api", optimised!("cargo xtask api --agent $agent --examples 300"), PROGRAM),
    step(
        "long-clients",
        optimised!("MINGLE_AGENT=$agent cargo xtask clients --sequences 1000 test_differences"),
        CLIENTS,
    ),
    step("otel", "cargo xtask otel", &[CRATES]),
    step("kills", "KILLS=1000 cargo test --workspace --test store kills", SIMULATED),
    step(
        "long-tests",
        "export MINGLE_TESTS=long; cargo test --workspace --test busy --test many && \
         cargo test --workspace --test cli council::cron",
        &[CRATES],
    ),
    // This is the build of the step `system`.
    step(
        "long-links",
        "MINGLE_TESTS=long CARGO_BUILD_BUILD_DIR=${CARGO_TARGET_DIR:-target} cargo test \
         --target-dir target/quic --workspace --features mingle-agent/quic --test namespaces \
         -- slow_link --nocapture",
        &[CRATES],
    ),
    step("long-chaos", "cargo xtask chaos --long --filter partition-long", INTEROP),
    step("long-council", "cargo xtask council --runs 30", INTEROP).in_parts("seq 5"),
];

const BUILDS: &[Step] = &[
    step("book", "cargo xtask book", &[&["."]]),
    step("separate", "cargo xtask separate", &[CRATES, NO_TESTS, &["bench", "fuzz", ":!*.md"]]),
    // The part `arm64` needs two more optimised builds. It runs when the tagged commit is packaged.
    step(
        "package",
        "MINGLE_COMMIT=unreleased cargo xtask package --only PART",
        &[CRATES, NO_TESTS, PACKAGED],
    )
    .in_parts("printf '%s\\n' manifests static power-cuts debian"),
    // These read the README and the manual, which change more often.
    step(
        "registries",
        "MINGLE_COMMIT=unreleased cargo xtask package --only PART",
        &[&[".", ":!docs/internals"]],
    )
    .in_parts("printf '%s\\n' wheels registry"),
    step(
        "windows-archive",
        "MINGLE_COMMIT=unreleased cargo xtask package --only windows",
        &[CRATES, NO_TESTS, NO_SIMULATOR, &["xtask/src/windows", "deploy/notices", "LICENSE-*"]],
    ),
    step("all-features", "cargo xtask features --all", &[CRATES, NO_TESTS]),
    step("arm64", "cargo xtask systems --arm64", &[CRATES, NO_AGENT, NO_SIMULATOR]),
];

const PACKAGED: &[&str] =
    &["deploy", "docs/operating", "interop/src/peers", ".dockerignore", "LICENSE-*"];

const PROTOCOLS: &[Step] = &[
    // Each part contains the checksum of its patch, so an edited patch repeats only that part.
    step("mutate", "cargo xtask mutate --no-baseline PART", MUTATED)
        .in_parts("cd crates/sim/mutations; cksum *.patch | sed 's/.patch$//'"),
    step("unmutated", "cargo xtask mutate --baseline", MUTATED),
    step("replicas", simulator!("replicas --from PART --seeds 100000"), MUTATED)
        .in_parts("seq 1 100000 200000"),
    step("services", simulator!("services --from 1 --seeds 2000"), MUTATED),
    step("leases", simulator!("leases --from 1 --seeds 30000"), MUTATED),
];

const MUTATED: &[&[&str]] = &[CRATES, NO_TESTS, NO_AGENT, NO_LIBRARY];

const LIBRARY: &[Step] = &[
    step("long-memory", "MINGLE_TESTS=long cargo test --profile swarm -p mingle-test --test memory -- --nocapture", SIMULATED),
    step(
        "long-scale",
        "MINGLE_TESTS=long cargo test --profile swarm -p mingle-test --test scale -- --nocapture",
        SIMULATED,
    ),
    // The test measures the heap of its process, so each core needs its own. With 250 seeds, a part
    // also fails if a guarantee is rarely checked.
    Step {
        is_parallel: true,
        ..step(
            "long-swarm",
            "MINGLE_SEED=PART cargo test --profile swarm -p mingle-test --test swarm -- --nocapture",
            SIMULATED,
        )
        .in_parts("for first in $(seq 0 250 1999); do echo $first..$((first + 250)); done")
    },
];

/// The steps that need an idle machine.
pub(super) const LAST: &[Step] = &[
    step(
        "pressure",
        optimised!("cargo xtask bench pressure --agent $agent"),
        &[CRATES, NO_TESTS, NO_SIMULATOR, &["bench/examples"]],
    ),
    step(
        "engines",
        "MINGLE_COMMIT=unreleased cargo xtask package --only PART",
        &[CRATES, NO_TESTS, PACKAGED],
    )
    .in_parts("printf '%s\\n' container kubernetes kubernetes-upgrade"),
];
