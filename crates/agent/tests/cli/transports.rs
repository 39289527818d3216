//! Agents that do not use UDP.

mod revocation;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use crate::process::{Agent, free, run, run_refused, set_mode, write_secret};

/// Writes a certificate, its key and the authority's certificate, and returns the flags for them.
fn certificate(folder: &Path, transport: &str) -> Vec<String> {
    chain(folder, transport, |_, _| {})
}

/// The same, after `change` has had the member's certificate and the intermediate one.
fn chain(
    folder: &Path,
    transport: &str,
    change: impl Fn(&mut CertificateParams, &mut CertificateParams),
) -> Vec<String> {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let authority = params.self_signed(&key).unwrap().pem();
    let (mut member, mut middle) = (CertificateParams::new(Vec::new()).unwrap(), params.clone());
    middle.distinguished_name.push(rcgen::DnType::CommonName, "middle");
    change(&mut member, &mut middle);
    let (root, key) = (Issuer::new(params, key), KeyPair::generate().unwrap());
    let intermediate = middle.signed_by(&key, &root).unwrap().pem();
    let (issuer, key) = (Issuer::new(middle, key), KeyPair::generate().unwrap());
    let member = member.signed_by(&key, &issuer).unwrap().pem() + &intermediate;
    let file = |name: &str, text: &str| {
        let path = folder.join(name);
        write_secret(&path, text);
        path.to_str().unwrap().to_owned()
    };
    let files = [
        ("--tls-cert", file("cert.pem", &member)),
        ("--tls-key", file("key.pem", &key.serialize_pem())),
        ("--tls-authority", file("authority.pem", &authority)),
    ];
    let flags = files.into_iter().flat_map(|(flag, path)| [flag.to_owned(), path]);
    ["--transport", transport].map(str::to_owned).into_iter().chain(flags).collect()
}

fn join_and_crash(transport: &[&str]) {
    let a = Agent::start("a", transport);
    let gossip = a.gossip();
    // On a busy machine, a handshake can outlast the 1 s that this profile gives to one attempt.
    let joined = [transport, &["--retry-join", &gossip]].concat();
    let (b, c) = (Agent::start("b", &joined), Agent::start("c", &joined));
    a.wait_for_state("c", "alive");
    b.wait_for_state("c", "alive");
    let info = a.ask(&["info"]);
    let expected = format!("({})", transport[1].to_uppercase());
    assert!(info.contains(&expected), "{info}");
    drop(c);
    b.wait_for_state("c", "dead");
}

#[test]
fn agents_without_udp_join_and_notice_a_crash() {
    join_and_crash(&["--transport", "tcp"]);
    let folder = tempfile::tempdir().unwrap();
    let transports = if cfg!(feature = "quic") { &["tls", "quic"][..] } else { &["tls"] };
    for transport in transports {
        let flags = certificate(folder.path(), transport);
        join_and_crash(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    }
}

#[test]
fn an_agent_with_the_certificate_of_another_machine_stays_out_and_both_sides_say_why() {
    let transports = if cfg!(feature = "quic") { &["tls", "quic"][..] } else { &["tls"] };
    for transport in transports {
        let folder = tempfile::tempdir().unwrap();
        let flags = chain(folder.path(), transport, |member, _| {
            member.subject_alt_names = vec![rcgen::SanType::DnsName("a".try_into().unwrap())];
        });
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let a = Agent::start("a", &[&flags[..], &["--tls-names"]].concat());
        a.ask(&["kv", "put", "secret", "one"]);
        let misnamed = Agent::start("db-1", &[&flags[..], &["--retry-join", &a.gossip()]].concat());
        assert!(a.wait_for_log("DNS name").contains("db-1"));
        misnamed.wait_for_log("DNS name");
        for agent in [&a, &misnamed] {
            let info = run(&["info", "--http", &agent.http]);
            assert!(String::from_utf8_lossy(&info.stdout).contains("DNS name"), "{info:?}");
        }
        assert_eq!((a.state_of("db-1"), misnamed.state_of("a")), (None, None));
        assert!(!run(&["kv", "get", "secret", "--http", &misnamed.http]).status.success());
    }
}

#[test]
fn an_agent_that_checks_names_does_not_renew_its_certificate_with_another_name() {
    let folder = tempfile::tempdir().unwrap();
    let issue = |name: &str| {
        chain(folder.path(), "tls", |member, _| {
            member.subject_alt_names = vec![rcgen::SanType::DnsName(name.try_into().unwrap())];
        })
    };
    let flags = issue("a");
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let a = Agent::start("a", &[&flags[..], &["--tls-names"]].concat());
    issue("b");
    a.wait_for_log("is not for the name");
}

#[test]
fn transports_without_member_certificates_reject_the_check_of_names() {
    for transport in ["udp", "tcp", "websocket"] {
        let error = run_refused(&["agent", "--transport", transport, "--tls-names"], 2);
        assert_eq!(error, "--tls-names needs --transport tls or quic");
    }
}

#[test]
fn an_agent_on_io_uring_joins_an_ordinary_one_if_it_has_the_feature() {
    let flags = ["--transport", "io-uring"];
    #[cfg(all(feature = "io-uring", target_os = "linux"))]
    {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let bind = mingle::transport::IoUring::bind("127.0.0.1:0".parse().unwrap());
        if runtime.block_on(bind).is_ok() {
            let a = Agent::start("a", &[]);
            let b = Agent::start("b", &[&flags[..], &["--join", &a.gossip()]].concat());
            a.wait_for_state("b", "alive");
            assert!(b.ask(&["info"]).contains("(UDP through io_uring, and TCP)"));
            drop(a);
            return b.wait_for_state("a", "dead");
        }
    }
    let error = run_refused(&[&["agent", "--bind", "127.0.0.1:0"], &flags[..]].concat(), 2);
    assert!(error.contains("io_uring") && error.contains("--transport udp"), "{error}");
}

#[test]
fn the_files_of_tls_are_checked_before_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let flags = certificate(folder.path(), "tls");
    let check = |flags: &[&str]| run_refused(&[&["agent"], flags].concat(), 2);
    if cfg!(not(feature = "quic")) {
        assert!(check(&["--transport", "quic"]).contains("build with --features quic"));
    }
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    assert_eq!(check(&flags[..6]), "--transport tls needs --tls-authority");
    assert_eq!(check(&flags[2..4]), "--tls-cert needs --transport tls");
    let by_name = [&flags[..], &["--name", "a", "--tls-names"]].concat();
    assert!(check(&by_name).contains("is not for the name \"a\""));
    let key = Path::new(flags[5]);
    set_mode(key, 0o644);
    assert!(check(&flags).contains("is world-readable"));
    write_secret(key, "no key");
    assert!(check(&flags).ends_with("has no private key in PEM format"));
    fs::remove_file(flags[3]).unwrap();
    assert!(check(&flags).contains("can't read"));
}

/// Returns the flags for gossip, and flags that use the same files for HTTPS.
fn for_gossip_and_https(flags: &[String]) -> [Vec<&str>; 2] {
    let https = vec!["--http-tls-cert", &flags[3], "--http-tls-key", &flags[5]];
    [flags.iter().map(String::as_str).collect(), https]
}

/// Lets the intermediate certificate expire at this time.
fn middle_until(end: SystemTime) -> impl Fn(&mut CertificateParams, &mut CertificateParams) {
    let end = rcgen::date_time_ymd(1970, 1, 1) + end.duration_since(UNIX_EPOCH).unwrap();
    move |_, middle| middle.not_after = end
}

const DAY: Duration = Duration::from_secs(24 * 3600);

#[test]
fn config_check_finds_unfit_chains_of_gossip_and_https() {
    let folder = tempfile::tempdir().unwrap();
    let check = |flags: &[&str], words: &str| {
        let line = |pair: &[&str]| format!("{} = '{}'\n", pair[0][2..].replace('-', "_"), pair[1]);
        let file = folder.path().join("mingle.toml");
        fs::write(&file, flags.chunks(2).map(line).collect::<String>()).unwrap();
        let sentence = run_refused(&["config", "check", file.to_str().unwrap()], 2);
        assert!(sentence.contains(words), "{flags:?}: {sentence}");
    };
    let flags = chain(folder.path(), "tls", |it, _| it.extended_key_usages = vec![ServerAuth]);
    check(&for_gossip_and_https(&flags)[0], "lacks clientAuth");
    for flags in for_gossip_and_https(&flags) {
        chain(folder.path(), "tls", |it, _| it.extended_key_usages = vec![ClientAuth]);
        check(&flags, "lacks serverAuth");
        chain(folder.path(), "tls", middle_until(SystemTime::now() - DAY));
        check(&flags, "the intermediate certificate \"CN=middle\"");
        let key = folder.path().join("key.pem");
        let encrypted = fs::read_to_string(&key).unwrap().replace("PRIVATE", "ENCRYPTED PRIVATE");
        write_secret(&key, &encrypted);
        check(&flags, "is encrypted; remove its passphrase");
    }
}

#[test]
fn an_agent_warns_of_its_intermediate_certificate_and_reloads_its_authority() {
    let folder = tempfile::tempdir().unwrap();
    let flags = chain(folder.path(), "tls", middle_until(SystemTime::now() + 2 * DAY));
    let agent = Agent::start("a", &for_gossip_and_https(&flags)[0]);
    let info = agent.ask(&["info"]);
    assert!(info.contains("--tls-cert expires in 47 hours"), "{info}");
    certificate(folder.path(), "tls");
    agent.ask(&["reload"]);
    assert!(!agent.ask(&["info"]).contains("expires"));
    let other = Agent::start("b", &for_gossip_and_https(&flags)[0]);
    other.ask(&["join", &agent.gossip()]);

    let forgetful = Agent::start("c", &[]);
    let joined = run(&["join", &agent.gossip(), "--http", &forgetful.http]);
    let said = String::from_utf8([joined.stdout, joined.stderr].concat()).unwrap();
    assert!(said.contains("the peer uses TLS, and this node does not"), "{said}");
    agent.wait_for_log("streams are refused: the peer does not use TLS");
    assert!(agent.ask(&["info"]).contains("give all members the same transport"));
}

#[test]
fn agents_behind_http_join_by_url_and_need_the_same_token() {
    let folder = tempfile::tempdir().unwrap();
    let token = |name: &str, text: &str| {
        let path = folder.path().join(name);
        write_secret(&path, text);
        path.to_str().unwrap().to_owned()
    };
    let (old, both) = (
        token("old", "0123456789abcdef"),
        token("both", "fedcba9876543210\r\n0123456789abcdef\r\n"),
    );
    let start = |name: &str, bind: SocketAddr, more: &[&str]| {
        let (bind, url) = (bind.to_string(), format!("http://{bind}/gossip"));
        let flags = ["--transport", "websocket", "--bind", &bind, "--websocket-url", &url];
        (Agent::start(name, &[&flags, more].concat()), url)
    };
    let ([first, second], [third, _]) = (free(), free());
    let (a, url) = start("a", first, &["--websocket-token-file", &both]);
    let join = ["--websocket-token-file", &old, "--join", &url];
    let (_b, _) = start("b", second, &join);
    a.wait_for_state("b", "alive");
    let refusal = run_refused(&["services", "add", "web:80,check=none", "--http", &a.http], 2);
    assert!(refusal.contains("give it one with address=IP"), "{refusal}");
    assert!(a.ask(&["services", "add", "web:80,check=none,address=10.0.0.1"]).contains("passing"));
    let table = a.ask(&["members"]);
    assert!(table.contains(&url), "{table}");
    let info = a.ask(&["info"]);
    assert!(info.contains(&format!("address     {url}\n")), "{info}");
    let command = a.ask(&["info", "--json"]);
    let expected = format!("--join {url} --transport websocket --websocket-url URL");
    assert!(command.contains(&expected), "{command}");
    let refused = ["agent", "--transport", "websocket", "--name", "c", "--http", "127.0.0.1:0"];
    let bind = third.to_string();
    let more = ["--websocket-url", "http://127.0.0.1:1/x", "--join", &url, "--bind", &bind];
    let refused = run(&[&refused[..], &more].concat());
    assert_eq!(refused.status.code(), Some(1));
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(error.contains("401 Unauthorized"), "{error}");
    assert!(error.contains("give all members the same token"), "{error}");
    assert!(a.ask(&["reload"]).contains("nothing has changed"));
    token("both", "0123456789abcdef");
    let reloaded = a.ask(&["reload"]);
    assert!(reloaded.contains("gossip token") && !reloaded.contains("0123"), "{reloaded}");
}

#[test]
fn the_settings_of_websocket_are_checked_before_the_start() {
    let check = |flags: &[&str]| run_refused(&[&["agent"], flags].concat(), 2);
    let websocket = ["--transport", "websocket"];
    assert!(check(&websocket).starts_with("--transport websocket needs --websocket-url"));
    assert_eq!(
        check(&["--websocket-url", "https://a/x"]),
        "--websocket-url needs --transport websocket"
    );
    let with = |more: &[&str]| check(&[&websocket, more].concat());
    assert!(
        with(&["--websocket-url", "https://a"]).contains("write it too, like https://a/gossip")
    );
    let url = ["--websocket-url", "https://a/x", "--join"];
    assert!(with(&[&url[..], &["10.0.0.1"]].concat()).contains("write https://HOST/PATH"));
    assert!(with(&[&url[..], &["http://b/x"]].concat()).contains("is not encrypted"));
}
