//! `mingle kv export` and `import`, and lists with `--format`.

use std::fs;

use crate::http::JSON;
use crate::process::{Agent, Running, cluster, free, mingle, run, run_refused, wait};

const ENTRIES: &str = r#"{"key":"a/\u001b\n\"","value":{"base64":"/wAK"}}
{"key":"a/empty","value":""}
{"key":"b","value":"ü\r\n","expires":"2126-01-01T00:00:00.000Z"}
"#;

/// Returns the entries of an export, with their expiry in days.
fn exported(agent: &Agent) -> Vec<String> {
    let text = agent.ask(&["kv", "export"]).replace("2125-12-31T23:59", "2126-01-01T00:00");
    let entries = text.lines().filter(|line| line.starts_with(r#"{"key""#));
    entries.map(|line| line.split("T00:00").next().unwrap().to_owned()).collect()
}

#[test]
fn an_export_restores_exact_bytes_and_expiry_on_another_cluster() {
    let (folder, [a, b]) =
        (tempfile::tempdir().unwrap(), ["a", "b"].map(|name| Agent::start(name, &[])));
    let file = folder.path().join("backup").to_str().unwrap().to_owned();
    let large = format!("{{\"key\":\"c\",\"value\":\"{}\"}}\n", "\\u0000".repeat(1 << 20));
    fs::write(
        &file,
        [ENTRIES, &large, r#"{"key":"old","value":"","expires":"2020-01-01T00:00:00Z"}"#].concat(),
    )
    .unwrap();
    let text = "imported 4 entries: 4 new, 0 replaced, 0 unchanged; 1 more had expired\n";
    assert_eq!(a.ask(&["kv", "import", &file]), text);
    let hint = "to export only some keys, use --prefix";
    let expected = format!("exported 4 entries, the whole store, to the file {file}; {hint}\n");
    assert_eq!(a.ask(&["kv", "export", &file]), expected);
    assert!(
        b.ask(&["kv", "import", &file, "--dry-run"]).starts_with("would import 4")
            && exported(&b).is_empty()
    );
    assert!(b.ask(&["kv", "import", &file, "--prefix", "a/"]).starts_with("imported 2 "));
    b.ask(&["kv", "put", "a/empty", "changed"]);
    assert!(b.ask(&["kv", "import", &file]).ends_with("2 new, 1 replaced, 1 unchanged\n"));
    let expected =
        ENTRIES.lines().chain(large.lines()).map(|line| line.split("T00:00").next().unwrap());
    assert!(exported(&b).iter().eq(expected));
    assert_eq!(
        b.ask(&["kv", "list", "b", "--format", "{key}={value} by {writer}"]),
        "b=ü\\r\\n by b\n"
    );
}

#[test]
fn a_file_that_is_cut_or_does_not_fit_writes_nothing() {
    let (folder, mut a) =
        (tempfile::tempdir().unwrap(), Agent::start("a", &["--store-size", "1MiB"]));
    let file = folder.path().join("backup").to_str().unwrap().to_owned();
    let many = |count| {
        (0..count)
            .map(|n| format!("{{\"key\":\"{n}\",\"value\":\"{:100}\"}}\n", ""))
            .collect::<String>()
    };
    for (text, code, expected) in
        [(many(2500) + "{\"key", 2, "within line 2501"), (many(3000), 1, "needs 2")]
    {
        fs::write(&file, text).unwrap();
        let error = run_refused(&["kv", "import", &file, "--http", &a.http], code);
        assert!(error.contains(expected) && exported(&a).is_empty(), "{error}");
    }
    // Entries that replace others need no further room.
    fs::write(&file, many(2500)).unwrap();
    a.ask(&["kv", "import", &file]);
    fs::write(&file, many(2500).replace(' ', "x")).unwrap();
    assert!(a.ask(&["kv", "import", &file]).contains("2500 replaced"));
    a.kill();
    assert_eq!(run(&["kv", "export", &file, "--http", &a.http]).status.code(), Some(3));
    assert_eq!(
        (
            fs::read_to_string(&file).unwrap().lines().count(),
            folder.path().read_dir().unwrap().count()
        ),
        (2500, 1)
    );
}

#[test]
fn an_export_goes_into_another_store_only_by_force() {
    let (folder, a) = (tempfile::tempdir().unwrap(), Agent::start("a", &["--store", "carts"]));
    let file = folder.path().join("backup").to_str().unwrap().to_owned();
    a.ask(&["kv", "put", "cart", "1", "--store", "carts"]);
    a.ask(&["kv", "export", &file, "--store", "carts"]);
    let error = run_refused(&["kv", "import", &file, "--http", &a.http], 2);
    assert!(error.contains("--store carts") && exported(&a).is_empty(), "{error}");
    assert!(a.ask(&["kv", "import", &file, "--store", "carts"]).ends_with("1 unchanged\n"));
    assert!(a.ask(&["kv", "import", &file, "--force"]).contains("1 new"));
}

#[test]
fn an_import_waits_for_the_holders_of_entries_that_it_leaves_unchanged() {
    let (folder, a) = (tempfile::tempdir().unwrap(), Agent::start("a", &[]));
    let file = folder.path().join("backup").to_str().unwrap().to_owned();
    a.ask(&["kv", "put", "colour", "blue"]);
    a.ask(&["kv", "export", &file]);
    let import = ["kv", "import", &file, "--held-by", "2"];
    let alone = run(&[&import[..], &["--http", &a.http]].concat());
    assert!(format!("{alone:?}").contains("only 1 of 2 members confirmed"), "{alone:?}");
    let b = Agent::start("b", &["--join", &a.gossip()]);
    assert!(a.ask(&import).ends_with("1 unchanged\n"));
    assert_eq!(b.ask(&["kv", "get", "colour"]), "blue");
}

#[test]
fn only_a_restore_writes_an_unchanged_entry_again() {
    let a = Agent::start("a", &[]);
    let version = |query: &str| {
        let body = r#"{"entries":[{"key":"colour","value":"blue"}]}"#;
        a.request(&format!("POST /v1/kv/default{query} HTTP/1.1\r\n{JSON}"), body);
        a.ask(&["kv", "list", "--format", "{version}"])
    };
    let first = version("");
    assert_eq!(version(""), first);
    assert_ne!(version("?restore=true"), first);
}

#[test]
fn an_import_wins_over_a_delete_that_its_agent_has_missed() {
    let folder = tempfile::tempdir().unwrap();
    let [file, ours, theirs] =
        ["backup", "a", "b"].map(|it| folder.path().join(it).display().to_string());
    let [mut a, mut b] = cluster([&["--state", &ours], &["--state", &theirs]]);
    a.ask(&["kv", "put", "web/colour", "blue", "--held-by", "2"]);
    a.ask(&["kv", "export", &file]);
    b.kill();
    a.ask(&["kv", "rm", "--prefix", "web/"]);
    a.kill();
    let b = Agent::start("b", &["--state", &theirs]);
    let exact = ["kv", "import", &file, "--prefix", "", "--delete", "--http", &b.http];
    assert!(run_refused(&exact, 1).contains("nothing was imported"));
    assert!(b.ask(&["kv", "import", &file]).ends_with("1 unchanged\n"));
    let a = Agent::start("a", &["--state", &ours, "--join", &b.gossip()]);
    for agent in [&a, &b, &a] {
        agent.ask(&["kv", "rm", "barrier", "--held-by", "2"]);
    }
    assert_eq!([a, b].map(|it| it.ask(&["kv", "get", "web/colour"])), ["blue", "blue"]);
}

#[test]
fn an_exact_restore_removes_only_the_strays_of_its_prefix_and_does_that_last() {
    let (folder, a) = (tempfile::tempdir().unwrap(), Agent::start("a", &[]));
    let file = folder.path().join("backup").to_str().unwrap().to_owned();
    let put = |key, value| a.ask(&["kv", "put", key, value]);
    let entries = || a.ask(&["kv", "list", "--format", "{key}={value}"]).replace('\n', " ");
    put("web/a", "good");
    a.ask(&["kv", "export", &file]);
    a.ask(&["kv", "rm", "web/a"]);
    for key in ["other", "web/stray"] {
        put(key, "new");
    }
    let watch = Running::start(&mut mingle(&["kv", "watch", "web/", "--http", &a.http]));
    assert!(watch.line().contains("web/stray"));

    let restore = ["kv", "import", &file, "--delete", "--prefix"];
    let typo = [&restore[..], &["oth", "--http", &a.http]].concat();
    assert!(run_refused(&typo, 2).contains("--force"));
    let part = format!("{file}.part");
    a.ask(&["kv", "export", &part, "--prefix", "web/"]);
    let too_wide = ["kv", "import", &part, "--delete", "--prefix", "", "--http", &a.http];
    assert!(run_refused(&too_wide, 2).contains("use --prefix web/"));
    let summary = "1 entry: 1 new, 0 replaced, 0 unchanged, 1 removed\n";
    assert_eq!(
        a.ask(&[&restore[..], &["web/", "--dry-run"]].concat()),
        format!("would import {summary}")
    );
    assert_eq!(a.ask(&["kv", "rm", "--all", "--dry-run"]), "would remove 2 keys\n");
    assert_eq!(entries(), "other=new web/stray=new ");
    assert_eq!(a.ask(&[&restore[..], &["web/"]].concat()), format!("imported {summary}"));
    assert_eq!(entries(), "other=new web/a=good ");
    assert!(watch.line().starts_with("put") && watch.line().starts_with("removed"));
    a.wait_for_log("restores entries");
    a.ask(&["kv", "rm", "--prefix", "web/"]);
    assert!(a.wait_for_log("removes all keys").contains("web/"));
}

#[test]
fn wiped_agents_export_no_empty_store_while_a_seed_is_missing() {
    let mut seed = Agent::start("seed", &[]);
    let missing = seed.gossip();
    seed.kill();
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--retry-join", &a.gossip(), "--retry-join", &missing]);
    b.wait_for_state("a", "alive");
    wait("the export names the seed", || {
        let output = run(&["kv", "export", "-", "--http", &b.http]);
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains("a seed has not responded")
    });
}

#[test]
fn a_store_with_lost_entries_replaces_no_backup_until_its_corrupt_file_is_moved() {
    let folder = tempfile::tempdir().unwrap();
    let [file, state] = ["backup", "a"].map(|it| folder.path().join(it).display().to_string());
    let entries = (0..200).map(|n| format!("{{\"key\":\"{n}\",\"value\":\"{:500}\"}}\n", ""));
    fs::write(&file, entries.collect::<String>()).unwrap();
    let mut a = Agent::start("a", &["--state", &state]);
    a.ask(&["kv", "import", &file]);
    a.ask(&["leave"]);
    a.exit_code();
    let replica = format!("{state}/store.default.replica");
    let mut bytes = fs::read(&replica).unwrap();
    bytes[50_000] ^= 1;
    fs::write(&replica, bytes).unwrap();
    for _ in 0..2 {
        let a = Agent::start("a", &["--state", &state]);
        let error = run_refused(&["kv", "export", &file, "--http", &a.http], 1);
        assert!(error.contains("store.default.replica.damaged-1"), "{error}");
        assert!(format!("{:?}", run(&["doctor", "--http", &a.http])).contains("import a backup"));
    }
    let a = Agent::start("a", &["--state", &state]);
    let effect = a.ask(&["kv", "import", &file, "--json"]);
    let lost = serde_json::from_str::<serde_json::Value>(&effect).unwrap()["added"].as_u64();
    assert!(matches!(lost, Some(1..=9)), "{effect}");
    fs::remove_file(replica + ".damaged-1").unwrap();
    wait("an export succeeds", || {
        run(&["kv", "export", &file, "--http", &a.http]).status.success()
    });
}

#[cfg(unix)]
#[test]
fn an_export_that_is_stopped_leaves_no_file() {
    let (folder, a) = (tempfile::tempdir().unwrap(), Agent::start("a", &[]));
    // This listener takes the request, which comes after the file, and never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let file = folder.path().join("backup").to_str().unwrap().to_owned();
    let http = silent.local_addr().unwrap().to_string();
    a.ask(&["kv", "export", &file]);
    let old = fs::read(&file).unwrap();
    let mut export = mingle(&["kv", "export", &file, "--http", &http]);
    let (mut export, _request) = (Running::start(&mut export), silent.accept().unwrap());
    let files = || folder.path().read_dir().unwrap().count();
    assert_eq!(files(), 2);
    export.signal("TERM");
    assert_ne!(export.end(), Some(0));
    assert_eq!((files(), fs::read(&file).unwrap()), (1, old));
}

#[test]
fn an_empty_export_replaces_no_backup_and_one_without_peers_warns() {
    let (folder, [a, mut b]) = (tempfile::tempdir().unwrap(), cluster([&[], &[]]));
    let file = folder.path().join("backup").to_str().unwrap().to_owned();
    let export = ["kv", "export", &file, "--http", &a.http];
    a.ask(&["kv", "put", "web/colour", "blue", "--held-by", "2"]);
    assert!(run(&export).stderr.is_empty());
    let error = run_refused(&[&export[..], &["--prefix", "wbe/"]].concat(), 1);
    assert!(
        error.contains("has none") && fs::read_to_string(&file).unwrap().contains("blue"),
        "{error}"
    );
    b.kill();
    a.wait_for_state("b", "dead");
    assert!(format!("{:?}", run(&export)).contains("may be outdated"));
}

#[test]
fn an_agent_logs_that_its_peers_overrule_a_restored_file() {
    let folder = tempfile::tempdir().unwrap();
    let (state, file) =
        (["--state", folder.path().to_str().unwrap()], folder.path().join("store.default.replica"));
    let [a, mut b] = cluster([&[], &state]);
    a.ask(&["kv", "put", "colour", "blue", "--held-by", "2"]);
    let backup = fs::read(&file).unwrap();
    a.ask(&["kv", "rm", "colour", "--held-by", "2"]);
    b.kill();
    fs::write(&file, backup).unwrap();
    let b = Agent::start("b", &[&state[..], &["--join", &a.gossip()]].concat());
    assert!(b.wait_for_log("was outdated").contains("kv import"));
}

#[test]
fn members_and_services_can_be_listed_with_a_template() {
    let [a, _b] = cluster([&["--tag", "role=web", "--service", "web:8080"], &[]]);
    assert_eq!(
        a.ask(&["members", "--format", r"{ip}\t{name} {tags.role}"]),
        "127.0.0.1\ta web\n127.0.0.1\tb \n"
    );
    assert_eq!(a.ask(&["services", "--format", "{name}"]), "web\n");
    assert_eq!(
        a.ask(&["services", "web", "--format", "server {ip}:{port};"]),
        "server 127.0.0.1:8080;\n"
    );
    assert!(run_refused(&["members", "--format", "{host}"], 2).contains("{name}"));
}

#[test]
fn an_agent_that_has_not_met_its_cluster_gives_no_empty_export_or_mirror() {
    let (folder, seed) = (tempfile::tempdir().unwrap(), free()[0].to_string());
    let [place, state] = ["new", "state"].map(|it| folder.path().join(it).display().to_string());
    let start = || Agent::start("a", &["--retry-join", &seed, "--state", &state]);
    let (mut lonely, mirror) = (start(), ["kv", "mirror", "", &place, "--once"]);
    // A write of its own does not make it complete.
    lonely.ask(&["kv", "put", "colour", "blue", "--held-by", "1"]);
    for words in [&["kv", "export", &place][..], &mirror] {
        assert!(
            run_refused(&[words, &["--http", &lonely.http]].concat(), 1)
                .contains("has responded yet")
        );
    }
    lonely.kill();
    assert_eq!(start().ask(&mirror), "the directory now has 1 file\n");
}

#[test]
fn exports_and_handlers_of_a_new_agent_wait_for_all_entries() {
    let (folder, a) = (tempfile::tempdir().unwrap(), Agent::start("a", &[]));
    let [file, runs] =
        ["backup", "runs"].map(|name| folder.path().join(name).to_str().unwrap().to_owned());
    // So many take a while to pull.
    let entries = (0..50_000).map(|n| format!("{{\"key\":\"k{n}\",\"value\":\"\"}}\n"));
    fs::write(&file, entries.collect::<String>()).unwrap();
    a.ask(&["kv", "import", &file]);
    let on = format!("kv:k=wc -l >> {runs}");
    let b = Agent::start("b", &["--retry-join", &a.gossip(), "--on", &on]);
    wait("an export succeeds", || {
        run(&["kv", "export", &file, "--http", &b.http]).status.success()
    });
    assert_eq!(fs::read_to_string(&file).unwrap().lines().last(), Some(r#"{"entries":50000}"#));
    wait("the handler has run", || fs::read_to_string(&runs).is_ok_and(|it| it.ends_with('\n')));
    assert_eq!(fs::read_to_string(&runs).unwrap().trim(), "50000");
}

#[cfg(target_os = "linux")]
#[test]
fn an_export_replaces_a_file_in_shared_memory_and_appends_to_a_descriptor() {
    let (folder, a) = (tempfile::tempdir_in("/dev/shm").unwrap(), Agent::start("a", &[]));
    let file = folder.path().join("backup");
    let lines = || fs::read_to_string(&file).unwrap().lines().count();
    for _ in 0..2 {
        a.ask(&["kv", "export", file.to_str().unwrap()]);
        assert_eq!(lines(), 2);
    }
    let log = fs::File::options().append(true).open(&file).unwrap();
    let mut export = mingle(&["kv", "export", "/dev/stdout", "--http", &a.http]);
    assert!(export.stdout(log).status().unwrap().success());
    assert_eq!(lines(), 4);
}

#[cfg(unix)]
#[test]
fn an_export_fails_if_a_reader_ends_that_is_no_part_of_a_pipeline() {
    let a = Agent::start("a", &[]);
    let export = |file| {
        let (_, writer) = std::io::pipe().unwrap();
        let mut export = mingle(&["kv", "export", file, "--http", &a.http]);
        let output = export.stdout(writer).stderr(std::process::Stdio::piped()).output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(export("-"), (Some(0), String::new()));
    let (code, error) = export("/dev/fd/1");
    assert!(code == Some(1) && error.contains("closed the pipe early"), "{code:?}: {error}");
}

#[test]
fn a_batch_that_is_refused_writes_nothing_and_names_the_limit() {
    let a = Agent::start("a", &[]);
    let post = |query: &str, last: &str| {
        let body = format!(r#"{{"entries":[{{"key":"first","value":""}},{last}]}}"#);
        a.request(&format!("POST /v1/kv/default{query} HTTP/1.1\r\n{JSON}"), &body)
    };
    for (query, last, expected) in [
        ("", r#"{"key":"","value":""}"#, "the key has 0 bytes"),
        ("", r#"{"key":"b","value":"","ttl_ms":0}"#, "must be above 0"),
        ("", r#"{"key":"b","value":""}],"remove":["b""#, "writes and removes"),
        ("?held_by=65", r#"{"key":"b","value":""}"#, "at most 64"),
    ] {
        let response = post(query, last);
        assert!(response.contains(expected) && exported(&a).is_empty(), "{response}");
    }
    let response = post("", &" ".repeat(2 << 20));
    assert!(response.contains("at most 2097152 bytes"), "{response}");
}

#[test]
fn an_export_whose_file_may_be_meant_as_a_prefix_names_the_flag() {
    let (folder, a) = (tempfile::tempdir().unwrap(), Agent::start("a", &[]));
    let file = format!("{}/app", folder.path().display());
    assert!(run_refused(&["kv", "export", &format!("{file}/")], 1).contains("--prefix"));
    let expected =
        format!("the whole store, to the file {file}; to export only some keys, use --prefix\n");
    assert!(a.ask(&["kv", "export", &file]).ends_with(&expected));
}
