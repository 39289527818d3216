//! Commands and flags that users know from Consul, Serf and etcd.

use crate::process::{Agent, run, run_fine, run_refused};

#[test]
fn familiar_names_are_aliases() {
    let directory = tempfile::tempdir().unwrap();
    let agent = Agent::start("a", &["--data-dir", directory.path().to_str().unwrap()]);
    assert!(agent.ask(&["status"]).contains("a.state"));
    agent.ask(&["services", "register", "register:80,check=none"]);
    let listed = agent.ask(&["services", "register"]);
    assert!(listed.contains(":80"), "{listed}");
    agent.ask(&["services", "deregister", "register"]);
    assert!(agent.ask(&["services", "own"]).starts_with("No services"));
    agent.ask(&["council", "bootstrap", "a"]);
    let settings = run_fine(&["config", "print", "--tls-ca", "ca.pem"]);
    assert!(settings.contains("ca.pem"), "{settings}");

    let error = run_refused(&["services", "list", "--http", &agent.http], 1);
    assert!(error.contains("\"mingle services\" lists all"), "{error}");
    let error = run_refused(&["members", "--format", "json", "--http", &agent.http], 2);
    assert!(error.contains("use --json"), "{error}");
}

#[test]
fn foreign_commands_and_flags_get_a_hint() {
    for (line, hint) in [
        ("lease grant 60", "mingle lock"),
        ("maint -enable", "mingle services drain"),
        ("operator raft list-peers", "mingle council status"),
        ("agent -data-dir /data", "did you mean --data-dir?"),
        ("agent -encrypt=secret", "did you mean --encrypt?"),
        ("agent --server", "no server mode"),
        ("agent -rpc-addr 127.0.0.1:7373", "did you mean --serf-rpc?"),
        ("members -rpc-addr 127.0.0.1:7373", "did you mean --http?"),
        ("members -http-addr=127.0.0.1:8500", "did you mean --http?"),
        ("members --token=secret", "did you mean --http-token-file?"),
        ("members --tls-ca ca.pem", "did you mean --http-ca?"),
        ("event -name=deploy", "mingle event NAME"),
        ("event -name deploy secret", "mingle event NAME"),
        ("lock backup ./backup.sh", "mingle lock ... -- COMMAND"),
        ("lock --ttl 5s backup ls -h secret", "mingle lock ... -- COMMAND"),
        ("elect scheduler ./scheduler", "mingle elect ... -- COMMAND"),
        ("keys -list", "the subcommand list"),
        ("kv get -recurse web/", "mingle kv list"),
        ("kv delete -recurse web/", "did you mean --prefix?"),
        ("services register -name=web", "web:8080"),
        ("services register web.json", "--service-file"),
        ("services deregister -id=web", "mingle services remove web"),
    ] {
        let output = run(&Vec::from_iter(line.split(' ')));
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{line}: {error}");
        assert!(error.contains(hint) && !error.contains("secret"), "{line}: {error}");
    }
}

#[test]
fn a_foreign_flag_is_still_a_valid_value() {
    let agent = Agent::start("a", &[]);
    agent.ask(&["kv", "put", "watch", "--token"]);
    assert_eq!(agent.ask(&["kv", "get", "watch"]), "--token");
}
