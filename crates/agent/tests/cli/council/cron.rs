//! `mingle lock --once-per`, and `mingle council release`.

use std::process::Output;

use super::*;

/// The longest period, so that a test almost never meets the end of a slot.
const YEARLY: &str = "--once-per 366d";

#[test]
fn a_job_is_repeated_after_a_failure_or_a_loss_and_then_skipped_in_silence() {
    let (a, _folder) = founded(&[]);
    let words = format!("lock job {YEARLY}");
    let outcome = || a.ask(&["council", "status"]);
    assert_eq!(command(&a, &words, "exit 9").status().unwrap().code(), Some(9));
    assert!(outcome().ends_with("a       failed   none\n"), "{}", outcome());
    let mut stuck =
        start(&a, &words, &format!("trap 'sleep 0.2; echo cleaned; exit' TERM; {STAY}"));
    stuck.line();
    assert_eq!(start(&a, &format!("{words} --no-wait"), "echo early").end(), Some(0));
    fails(&a, &format!("{words} --timeout 1s -- true"), 75);
    wait("it has left the line", || outcome().ends_with("  -\n"));
    let mut waiters = [(); 2].map(|()| start(&a, &words, "echo ran"));
    wait("both wait", || outcome().ends_with("a, a\n"));
    assert!(a.ask(&["council", "release", "job"]).starts_with("a can no longer renew it"));
    assert_eq!((&*stuck.line(), stuck.end()), ("cleaned", Some(76)));
    assert!(waiters.iter_mut().all(|it| it.0.wait().unwrap().success()));
    assert_eq!(Vec::from_iter(waiters.iter().flat_map(|it| &it.1)), ["ran"]);
    let skipped = command(&a, &words, "echo again").output().unwrap();
    assert!(skipped.status.success() && skipped.stdout.is_empty() && skipped.stderr.is_empty());
    assert!(outcome().contains("succeeded  2"));
    assert!(fails(&a, "council release job", 1).contains("has no holder"));
}

#[test]
fn five_machines_run_each_job_once_while_their_agents_are_killed() {
    let is_long = std::env::var_os("MINGLE_TESTS").is_some_and(|value| value == "long");
    let (folder, names) = (tempfile::tempdir().unwrap(), ["a", "b", "c", "d", "e"]);
    let own = if cfg!(target_os = "linux") { "127.0.0.78:0" } else { "127.0.0.1:0" };
    let mut agents = vec![voter("a", &folder, &["--bind", own, "--http", own])];
    for name in &names[1..] {
        agents.push(voter(
            name,
            &folder,
            &["--bind", own, "--http", own, "--join", &agents[0].gossip()],
        ));
    }
    names.iter().for_each(|name| agents[0].wait_for_state(name, "alive"));
    agents[0].ask(&["council", "init", "a", "b", "c"]);
    let (rounds, mut lost) = (if is_long { 200 } else { 50 }, 0);
    for round in 0_usize..rounds {
        let start = |agent| {
            let mut job = command(
                agent,
                &format!("lock job-{round} --ttl 2s {YEARLY}"),
                "sleep 0.03; echo ran",
            );
            job.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
        };
        let callers = Vec::from_iter(agents.iter().map(start));
        if round % 10 == 5 {
            // The kills hit each phase of a round.
            std::thread::sleep(std::time::Duration::from_millis((round * 100 / rounds) as u64));
            let (victim, name) = (&mut agents[round / 10 % 5], names[round / 10 % 5]);
            victim.kill();
            *victim = voter(name, &folder, &["--bind", &victim.gossip(), "--http", &victim.http]);
        }
        let results = Vec::from_iter(callers.into_iter().map(|it| it.wait_with_output().unwrap()));
        let has_lost = |it: &&Output| {
            it.status.code() == Some(76) || format!("{it:?}").contains("was not recorded")
        };
        let runs = results.iter().filter(|it| !it.stdout.is_empty() && !has_lost(it)).count();
        let losses = results.iter().filter(has_lost).count();
        assert!(runs == 1 || runs == 0 && losses > 0, "round {round}: {results:?}");
        lost += losses;
        if round % 10 == 5 {
            // The next kill must not cost the majority.
            let is_whole = |agent| {
                let status = command(agent, "council status", "").output().unwrap();
                status.status.success() && !format!("{status:?}").contains("one more voter")
            };
            wait("all reach all voters", || agents.iter().all(is_whole));
        }
    }
    println!("{lost} holders were lost in {rounds} rounds");
    assert!(lost <= rounds / 10);
}

#[test]
fn only_the_first_job_needs_the_versions_of_all_voters() {
    let folder = tempfile::tempdir().unwrap();
    let own = if cfg!(target_os = "linux") { "127.0.0.79:0" } else { "127.0.0.1:0" };
    let mut voters = vec![voter("a", &folder, &["--bind", own])];
    let seed = voters[0].gossip();
    for name in ["b", "c"] {
        voters.push(voter(name, &folder, &["--bind", own, "--join", &seed]));
        voters[0].wait_for_state(name, "alive");
    }
    voters[0].ask(&["council", "init", "a", "b", "c"]);
    let places = Vec::from_iter(voters.iter().map(Agent::gossip));
    // Restarts so many voters, and returns the first result after they have a majority.
    let mut after_restart = |count: usize| {
        voters.iter_mut().for_each(Agent::kill);
        let started = ["a", "b", "c"].into_iter().zip(&places).take(count);
        voters = started.map(|(name, place)| voter(name, &folder, &["--bind", place])).collect();
        let (mut job, mut result) =
            (command(&voters[0], &format!("lock job {YEARLY}"), "echo ran"), String::new());
        wait("a quorum", || {
            let Output { stdout, stderr, .. } = job.output().unwrap();
            result = String::from_utf8([stdout, stderr].concat()).unwrap();
            !result.contains("quorum")
        });
        result
    };
    let refusal = after_restart(2);
    assert!(refusal.contains(r#"["c"] may be older"#), "{refusal}");
    let ran = after_restart(3);
    assert!(ran.starts_with("ran\n") && ran.contains("use --once-per month"), "{ran}");
    assert_eq!(after_restart(2), "");
}

#[test]
fn a_job_keeps_its_time_zone_until_it_is_forgotten() {
    let (a, _folder) = founded(&[]);
    let call = |zone| {
        let output =
            command(&a, "lock job --once-per Month", "echo ran").env("TZ", zone).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert_eq!(["UTC", "Etc/UTC"].map(call), ["ran\n", ""]);
    let refusal = fails(&a, "lock job --once-per month --time-zone europe/berlin -- true", 69);
    assert!(refusal.contains(r#""UTC", and this caller has "Europe/Berlin""#), "{refusal}");
    a.ask(&["council", "forget", "job"]);
    assert!(fails(&a, "council forget job", 1).contains("has no job"));
    assert_eq!(call("Europe/Berlin"), "ran\n");
    assert!(a.ask(&["council", "status"]).contains("month@Europe/Berlin"));
    let mistyped =
        command(&a, "lock job --once-per day", "true").env("TZ", "Europe/Berln").output();
    assert_eq!(mistyped.unwrap().status.code(), Some(2));
    for wrong in
        ["daily", "day --time-zone localtime", "1d --time-zone UTC", "day --time-zone Berlin"]
    {
        assert!(fails(&a, &format!("lock job --once-per {wrong} -- true"), 2).contains("; use "));
    }
}

#[test]
fn a_job_that_fails_or_stops_shows_in_the_metrics() {
    let (a, _folder) = founded(&[]);
    let metrics = || a.request("GET /metrics HTTP/1.1\r\nHost: localhost", "");
    command(&a, r#"lock a"b\ --once-per month"#, "exit 1").status().unwrap();
    assert!(metrics().contains(r#"mingle_job_last_run_failed{name="a\"b\\"} 1"#));
    command(&a, "lock quick --once-per 1s", "true").status().unwrap();
    assert!(metrics().contains(r#"mingle_job_last_run_failed{name="quick"} 0"#));
    assert!(!metrics().contains(r#"mingle_job_last_success_timestamp_seconds{name="quick"} 0"#));
    wait("it is overdue", || metrics().contains(r#"mingle_job_overdue{name="quick"} 1"#));
}
