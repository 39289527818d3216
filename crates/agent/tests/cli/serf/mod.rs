//! The commands and settings that mingle shares with Serf. `interop` has the tests with real Serf agents.

mod keys;
pub(crate) mod rpc;
#[cfg(unix)]
mod secrecy;
mod settings;

use crate::process::{cluster, run, run_refused, wait};

#[test]
fn an_event_with_a_filter_runs_only_on_those_members() {
    let folder = tempfile::tempdir().unwrap();
    let on =
        format!("user=echo $MINGLE_USER_EVENT >> {}/$MINGLE_SELF_NAME", folder.path().display());
    let [a, _b, _c] = cluster([
        &["--on", &on],
        &["--on", &on, "--tag", "role=web"],
        &["--on", &on, "--tag", "role=web2"],
    ]);
    assert_eq!(a.ask(&["event", "tagged", "--tag", "role=web"]), "1 member has the event\n");
    let output = run(&["event", "named", "--node", "c", "--node", "x", "--http", &a.http]);
    assert!(
        output.stdout.starts_with(b"1 of 2 members have the event\nx: no live member"),
        "{output:?}"
    );
    assert!(
        run_refused(&["event", "none", "--tag", "role=db", "--http", &a.http], 1)
            .contains("no live member matches")
    );
    a.ask(&["event", "all"]);
    for (name, expected) in [("a", "all\n"), ("b", "tagged\nall\n"), ("c", "named\nall\n")] {
        wait(name, || {
            std::fs::read_to_string(folder.path().join(name)).is_ok_and(|it| it == expected)
        });
    }
}

#[test]
fn any_member_knows_the_round_trip_time_between_two_others_and_who_can_be_reached() {
    let [a, _b, c] = cluster([&["--pause-tolerance", "1m"]; 3]);
    wait("b has probed c", || {
        run(&["rtt", "b", "c", "--http", &a.http])
            .stdout
            .ends_with(b" ms between b and c, measured\n")
    });
    wait("coordinates", || {
        a.request("GET /v1/coordinates HTTP/1.1\r\nHost: localhost", "").matches("vector").count()
            == 3
    });
    assert!(
        run_refused(&["rtt", "x", "--http", &a.http], 1).contains("there is no member named \"x\"")
    );
    assert_eq!(a.ask(&["reachability"]), "reached 3 of 3 members\n");
    c.pause();
    let output = run(&["reachability", "--http", &a.http]);
    assert!(
        output.stdout.starts_with(b"reached 2 of 3 members\nc: ") && !output.status.success(),
        "{output:?}"
    );
}
