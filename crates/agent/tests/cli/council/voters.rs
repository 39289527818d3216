//! Voters with invalid names, with a disk that is full, and voters that leave.

use crate::process::run_refused;

#[test]
fn an_invalid_list_of_voters_is_refused_without_an_agent() {
    for voters in [&["a", "b"][..], &["a", "b", "a"], &["a, b, a"], &[","], &["a,b,c,d"]] {
        let args = [&["council", "init", "--http", "127.0.0.1:1"], voters].concat();
        assert!(run_refused(&args, 2).contains("use 3 or 5 different ones"));
    }
}

#[test]
fn a_leave_that_ends_quorum_warns_or_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let a = super::voter("a", &folder, &[]);
    let [b, c] = ["b", "c"].map(|name| super::voter(name, &folder, &["--join", &a.gossip()]));
    let outsider = crate::process::Agent::start("d", &["--join", &a.gossip()]);
    a.ask(&["council", "init", "a", "b", "c"]);
    let leave = |http| crate::process::run(&["leave", "--http", http]);
    c.ask(&["leave", "--keep-quorum"]);
    b.wait_for_state("c", "left");
    let error = run_refused(&["leave", "--keep-quorum", "--http", &b.http], 1);
    assert!(error.contains("1 of 3 voters"), "{error}");
    assert_eq!(leave(&outsider.http).stderr, b"");
    let left = leave(&b.http);
    assert!(left.status.success() && format!("{left:?}").contains("loses quorum"), "{left:?}");
}

#[test]
fn of_two_voters_that_leave_concurrently_one_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let a = super::voter("a", &folder, &[]);
    let others = ["b", "c"].map(|name| super::voter(name, &folder, &["--join", &a.gossip()]));
    a.ask(&["council", "init", "a", "b", "c"]);
    let commands = others.each_ref().map(|agent| {
        let leave = ["leave", "--announce", "--keep-quorum", "--http", &agent.http];
        crate::process::mingle(&leave).spawn().unwrap()
    });
    let mut codes = commands.map(|mut command| command.wait().unwrap().code());
    codes.sort_unstable();
    assert_eq!(codes, [Some(0), Some(1)]);
}

/// A limit on the length of files stands in for the disk, because it needs no privileges.
#[cfg(target_os = "linux")]
#[test]
fn a_voter_with_a_full_disk_is_shown_as_failing_until_there_is_room() {
    use std::process::{Child, Command, Stdio};
    use std::time::{Duration, Instant};

    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

    use crate::process::{Agent, lines, run, wait};

    struct KillOnDrop(Child);
    impl Drop for KillOnDrop {
        fn drop(&mut self) {
            let _ = (self.0.kill(), self.0.wait());
        }
    }

    let (folder, b) = (tempfile::tempdir().unwrap(), Agent::start("b", &[]));
    let mut command = Command::new("sh");
    command.args(["-c", "trap '' XFSZ; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_mingle"), "agent"]);
    command.args(["--name", "a", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--json"]);
    command.args(["--join", &b.gossip(), "--profile", "local", "--state"]).arg(folder.path());
    command.envs(std::env::var("TEST_TRANSPORT").map(|it| ("MINGLE_TRANSPORT", it)));
    let mut a = KillOnDrop(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
    let ready = lines(a.0.stdout.take().unwrap()).recv().unwrap();
    let ready: serde_json::Value = serde_json::from_str(&ready).unwrap();
    let metrics_url = format!("http://{}/metrics", ready["http"].as_str().unwrap());
    let metrics = || ureq::get(&metrics_url).call().unwrap().body_mut().read_to_string().unwrap();
    b.wait_for_state("a", "alive");
    b.ask(&["council", "init", "a"]);

    let limit = |current| {
        let limit = Rlimit { current, ..getrlimit(Resource::Fsize) };
        prlimit(Some(Pid::from_child(&a.0)), Resource::Fsize, limit).unwrap();
    };
    limit(Some(folder.path().join("council.redb").metadata().unwrap().len()));
    let (value, mut names) = ("v".repeat(1000), 0..);
    let mut acquire = || {
        let path = format!("/v1/council/locks/{}?ttl=1h&value={value}", names.next().unwrap());
        b.request(&format!("POST {path} HTTP/1.1\r\n{}", crate::http::JSON), "")
    };
    while acquire().starts_with("HTTP/1.1 200") {}

    // The voter tries its file again once a second.
    let since = Instant::now();
    while since.elapsed() < Duration::from_secs(3) {
        let status = String::from_utf8(run(&["council", "status", "--http", &b.http]).stdout);
        assert!(status.as_ref().unwrap().contains("File too large"), "{status:?}");
        assert!(metrics().contains("\nmingle_council_failing 1\n"));
    }
    limit(getrlimit(Resource::Fsize).current);
    wait("it votes again", || metrics().contains("\nmingle_council_failing 0\n"));
    assert!(acquire().starts_with("HTTP/1.1 200"));
}
