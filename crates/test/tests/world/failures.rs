//! Tests that fail, and what they report.

use std::cell::Cell;
use std::process::Command;
use std::{env, future, io};

use mingle::{Cluster, StartError};
use mingle_test::{Failure, IS_EXACT, World, for_seeds, for_seeds_exactly};

use crate::SECOND;

fn failure<F: Future<Output = ()> + 'static>(test: impl FnOnce(World) -> F) -> Failure {
    mingle_test::run(7, test).unwrap_err()
}

#[track_caller]
fn check(failure: &Failure, parts: &[&str]) {
    for part in parts {
        assert!(failure.to_string().contains(part), "{part:?} is missing:\n{failure}");
    }
}

#[test]
fn a_panic_in_any_task_names_the_host_the_seed_and_the_faults_before_it() {
    let failure = failure(|world| async move {
        let hosts = world.hosts(3, |host| host.builder().start());
        world.sleep(SECOND).await;
        hosts[0].kill().await;
        let task = async {
            tokio::time::sleep(60 * SECOND).await;
            panic!("late");
        };
        hosts[2].run(async |_| drop(tokio::spawn(task))).await;
        future::pending::<()>().await;
    });
    let command = "with: cargo test -p mingle-test failures::a_panic_in_any_task";
    check(
        &failure,
        &["seed 7 failed at 61", "host-2 panicked at", "failures.rs", ": late", command],
    );
    check(&failure, &["1.000 -->      host-0 is killed", "host-1   INFO"]);
}

#[test]
fn a_panic_in_blocking_work_fails_the_test() {
    let failure = failure(|world| async move {
        world.hosts(1, async |_| io::Result::Ok(tokio::task::spawn_blocking(|| panic!("boom"))));
        world.sleep(SECOND).await;
    });
    check(&failure, &["host-0 panicked at", ": boom"]);
}

#[test]
fn a_test_that_never_lets_a_program_run_fails() {
    let failure = failure(|world| async move {
        world.hosts(1, async |_| io::Result::Ok(()));
    });
    check(&failure, &["ended before host-0 could run"]);
}

#[test]
fn a_condition_that_never_holds_fails_the_test() {
    let failure = failure(|world| async move { world.until("it rains", || false).await });
    check(&failure, &["failed at 120s: \"it rains\" is still not true", "failures.rs"]);
}

#[test]
fn an_error_of_a_program_fails_the_test() {
    let failure = failure(|world| async move {
        world.hosts(1, |host| host.builder().packet_size(1).start());
        world.sleep(SECOND).await;
    });
    check(&failure, &["the program of host-0 failed: ", "packet"]);
}

#[test]
fn a_real_socket_is_an_error() {
    let failure = failure(|world| async move {
        world.hosts(1, |_| Cluster::builder("a").bind("127.0.0.1:0").start());
        world.sleep(SECOND).await;
    });
    check(&failure, &["host-0 has used a real socket", "host.builder()"]);
}

#[test]
fn work_of_the_library_outside_of_a_host_is_an_error() {
    let failure = failure(|world| async move {
        let hosts = world.hosts(1, |host| host.builder().start());
        world.sleep(SECOND).await;
        let _ = mingle_store::Store::open(&hosts[0].output(), "a").await;
    });
    check(&failure, &["the test panicked", "Host::run"]);
}

#[test]
fn a_test_that_waits_for_ever_says_for_which_host() {
    let failure = failure(|world| async move {
        world.set_time_limit(30 * SECOND);
        let hosts = world.hosts(2, async |_| Ok::<_, StartError>(()));
        hosts[1].pause().await;
        hosts[1].run(async |()| ()).await;
    });
    check(&failure, &["not ended after 30s", "host-1, which is paused, at", "failures.rs"]);
}

#[test]
fn a_task_on_a_host_that_is_killed_does_not_wait_for_ever() {
    let failure = failure(|world| async move {
        let hosts = world.hosts(1, async |_| io::Result::Ok(()));
        let task = hosts[0].run(async |()| future::pending::<()>().await);
        hosts[0].kill().await;
        task.await;
    });
    check(&failure, &["host-0 has ended during the task from", "failures.rs"]);
}

#[test]
fn the_watchdog_ends_a_task_that_never_waits() {
    if env::var_os("MINGLE_WATCHDOG").is_some_and(|seconds| seconds == "1") {
        return for_seeds(5..6, |world| async move {
            let hosts = world.hosts(2, async |_| io::Result::Ok(()));
            hosts[1].run(async |()| std::thread::sleep(3600 * SECOND)).await;
        });
    }
    let mut itself = Command::new(env::current_exe().unwrap());
    itself.arg("the_watchdog_ends").env("MINGLE_WATCHDOG", "1").env_remove("MINGLE_SEED");
    let output = itself.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(101));
    assert!(errors.contains("seed 5 hangs at 0ns: host-1 has not waited"), "{errors}");
    assert!(errors.contains("with: MINGLE_SEED=5 cargo test"), "{errors}");
}

#[test]
fn two_runs_that_differ_are_an_error() {
    let runs = Cell::new(0);
    let test = |world: World| {
        runs.set(runs.get() + 1);
        world.set_delay(SECOND..=runs.get() * SECOND);
        future::ready(())
    };
    let result =
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| for_seeds_exactly(0..1, test)));
    assert_eq!(result.is_err(), IS_EXACT);
}
