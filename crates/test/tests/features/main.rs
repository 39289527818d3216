//! The contract between a node and its features. It needs real runtimes and threads, so it uses sockets on
//! the loopback interface instead of simulated hosts.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod bench;
mod features;
mod handle;

use self::bench::{Node, PATIENCE, pair, program, wait};
use self::features::Feature;

/// Returns the feature of `a`, and that of `b`. The first one prepares the cluster.
fn open<F: Feature>(a: &Node, b: &Node) -> (F, F) {
    let [first, second] = [a, b].map(|it| wait(F::open(&it.cluster)).unwrap());
    wait(first.prepare());
    (first, second)
}

fn from_a_plain_thread<F: Feature>() {
    let (a, b) = pair();
    let (owner, mut reader) = open::<F>(&a, &b);
    assert!(wait(owner.act()));
    assert!(wait(reader.sees()));
    assert!(wait(a.cluster.stats()).get(F::METRIC).is_some());
}

fn opened_twice<F: Feature>() {
    for is_first_dropped in [false, true] {
        let (a, b) = pair();
        let (first, mut reader) = open::<F>(&a, &b);
        let second = wait(F::open(&a.cluster));
        assert_eq!(second.is_some(), F::IS_SHARED);
        // The offer of one handle must outlast that handle.
        let mut handles = Vec::from_iter([first].into_iter().chain(second));
        handles.rotate_left(is_first_dropped.into());
        assert!(wait(handles.last().unwrap().act()));
        handles.truncate(1);
        assert!(wait(reader.sees()));
    }
}

fn dropped<F: Feature>() {
    let (a, b) = pair();
    let (owner, mut reader) = open::<F>(&a, &b);
    drop(owner);
    let owner = wait(F::open(&a.cluster)).unwrap();
    assert!(wait(owner.act()));
    assert!(wait(reader.sees()));

    let mut events = a.cluster.events();
    drop((owner, a.cluster));
    // The events end when the node stops, which no task of the feature may prevent.
    wait(async { while events.next().await.is_some() {} });
}

fn opened_on_a_busy_or_ended_runtime<F: Feature>() {
    for has_ended in [false, true] {
        let ((a, b), program) = (pair(), program());
        let mut reader = wait(F::open(&b.cluster)).unwrap();
        let owner = program.block_on(F::open(&a.cluster)).unwrap();
        program.block_on(owner.prepare());
        let _busy = (!has_ended).then_some(program);
        assert!(wait(owner.act()));
        assert!(wait(reader.sees()));
    }
}

fn after_the_end_of_the_nodes_runtime<F: Feature>() {
    let (a, b) = pair();
    let (mut owner, _reader) = open::<F>(&a, &b);
    drop(a.runtime);
    assert!(!wait(owner.act()));
    assert!(!wait(owner.sees()));
}

fn shut_down_with_work_pending<F: Feature>() {
    let (a, b) = pair();
    let (mut reader, owner) = open::<F>(&b, &a);
    wait(reader.meet(&b.cluster, &a.cluster));
    assert!(wait(owner.act()));
    let report = wait(a.cluster.shutdown(PATIENCE / 2));
    assert!(report.is_complete(), "{report}");
    assert!(wait(reader.is_handed_over()));
}

macro_rules! contract {
    ($($module:ident: $feature:ident),+) => {$(
        mod $module {
            contract!(@ $feature: from_a_plain_thread, opened_twice, dropped,
                opened_on_a_busy_or_ended_runtime, after_the_end_of_the_nodes_runtime,
                shut_down_with_work_pending);
        }
    )+};
    (@ $feature:ident: $($case:ident),+) => {$(
        #[test]
        fn $case() {
            super::$case::<super::features::$feature>();
        }
    )+};
}

contract!(member_state: State, services: Offers, store: Keys, council: Locks, serf: Events);
