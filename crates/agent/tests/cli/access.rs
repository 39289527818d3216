//! Access to the HTTP interface: tokens, TLS, host names and Unix sockets.

use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use rcgen::{CertificateParams, KeyPair};

use crate::process::{Agent, run, run_fine, run_refused, set_mode, wait, write_secret};

/// The token and the certificate of an agent that serves other machines.
struct Files {
    folder: tempfile::TempDir,
}

impl Files {
    fn new() -> Self {
        let files = Self { folder: tempfile::tempdir().unwrap() };
        files.certify(2050);
        files.write("token", "0123456789abcdef\n");
        files
    }

    /// Creates a certificate that is valid until the beginning of this year.
    fn certify(&self, year: i32) {
        self.certify_from(Duration::ZERO, year);
    }

    /// The same from this time after the beginning of 1970.
    fn certify_from(&self, from: Duration, year: i32) {
        let names = ["localhost", "127.0.0.1"].map(str::to_owned);
        let mut params = CertificateParams::new(names).unwrap();
        params.not_before = rcgen::date_time_ymd(1970, 1, 1) + from;
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        self.write("cert.pem", &params.self_signed(&key).unwrap().pem());
        self.write("key.pem", &key.serialize_pem());
    }

    /// Writes a file that only its owner can read.
    fn write(&self, name: &str, text: &str) {
        write_secret(&self.path(name), text);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).to_str().unwrap().to_owned()
    }

    fn flags(&self) -> Vec<String> {
        let [token, cert, key] = ["token", "cert.pem", "key.pem"].map(|name| self.text(name));
        ["--http-token-file", &token, "--http-tls-cert", &cert, "--http-tls-key", &key]
            .map(str::to_owned)
            .to_vec()
    }
}

fn as_str(texts: &[String]) -> Vec<&str> {
    texts.iter().map(String::as_str).collect()
}

#[test]
fn other_machines_need_the_token_and_tls() {
    let files = Files::new();
    let flags = files.flags();
    let flags = [vec!["--http", "0.0.0.0:0"], as_str(&flags)].concat();
    let agent = Agent::start("a", &flags);
    let port = agent.http.rsplit(':').next().unwrap();
    let place = format!("https://127.0.0.1:{port}");
    let (token, ca) = (files.text("token"), files.text("cert.pem"));
    let all = ["--http-token-file", &token, "--http-ca", &ca];
    let ask = |more: &[&str]| {
        let mut all = vec!["members".to_owned(), "--http".to_owned(), place.clone()];
        all.extend(more.iter().map(|&text| text.to_owned()));
        all
    };
    assert!(run_fine(&as_str(&ask(&all))).contains("alive"));
    assert!(run_fine(&[&["info", "--http", &place], &all[..]].concat()).contains("https://"));

    assert!(run_refused(&as_str(&ask(&all[2..])), 1).contains("the token is missing"));
    assert!(run_refused(&as_str(&ask(&all[..2])), 2).contains("give --http-ca"));
    run_refused(&["members", "--http", &place.replace("https", "http")], 3);
    let other = Files::new();
    let strange = other.text("cert.pem");
    let sentence =
        run_refused(&as_str(&ask(&["--http-token-file", &token, "--http-ca", &strange])), 3);
    assert!(sentence.contains("does not match --http-ca"), "{sentence}");
    other.write("token", "0123456789abcdeF");
    let wrong = other.text("token");
    let sentence = run_refused(&as_str(&ask(&["--http-token-file", &wrong, "--http-ca", &ca])), 1);
    assert!(sentence.contains("missing or wrong"), "{sentence}");
}

#[cfg(unix)]
#[test]
fn a_certificate_and_a_token_are_renewed_by_a_reload() {
    let files = Files::new();
    let agent = Agent::start("a", &as_str(&files.flags()));
    let place = format!("https://{}", agent.http);
    let old = Files::new();
    for name in ["token", "cert.pem"] {
        std::fs::copy(files.path(name), old.path(name)).unwrap();
        set_mode(&old.path(name), 0o600);
    }
    files.certify(2051);
    files.write("token", "fedcba9876543210");
    let args = |command: &str, files: &Files| {
        let (token, ca) = (files.text("token"), files.text("cert.pem"));
        [command, "--http", &place, "--http-token-file", &token, "--http-ca", &ca]
            .map(str::to_owned)
            .to_vec()
    };
    run_refused(&as_str(&args("members", &files)), 3);
    let told = run_fine(&as_str(&args("reload", &old)));
    for secret in ["http_token: ", "http_certificate: "] {
        assert!(told.contains(secret), "{told}");
    }
    run_fine(&as_str(&args("members", &files)));
    run_refused(&as_str(&args("members", &old)), 3);
    // An expired certificate does not replace a valid one.
    files.certify(2020);
    let fresh = args("reload", &files);
    run_refused(&as_str(&fresh), 3);
    agent.signal("-HUP");
    assert!(agent.wait_for_log("the settings were not reloaded").contains("has expired"));
}

#[cfg(unix)]
#[test]
fn a_certificate_from_a_fast_clock_is_used_without_a_second_reload() {
    let files = Files::new();
    let agent = Agent::start("a", &as_str(&files.flags()));
    files.certify_from(UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(3), 2051);
    agent.signal("-HUP");
    let (place, token, ca) =
        (format!("https://{}", agent.http), files.text("token"), files.text("cert.pem"));
    let members = ["members", "--http", &place, "--http-token-file", &token, "--http-ca", &ca];
    wait("the new certificate is in use", || run(&members).status.success());
}

#[test]
fn insecure_settings_are_refused_before_the_agent_starts() {
    let files = Files::new();
    let refused_with = |code: i32, args: &[&str], expected: &str| {
        let base = ["agent", "--bind", "127.0.0.1:0", "--log-level", "error"];
        let sentence = run_refused(&[&base, args].concat(), code);
        assert!(sentence.contains(expected), "{args:?}: {sentence}");
    };
    let refused = |args: &[&str], expected: &str| refused_with(2, args, expected);
    let open = ["--http", "0.0.0.0:0"];
    let [token, cert, key] = ["token", "cert.pem", "key.pem"].map(|name| files.text(name));
    let with_token = ["--http", "0.0.0.0:0", "--http-token-file", &token];
    refused(&open, "give it --http-token-file");
    refused(&[&open[..], &["--http-insecure"]].concat(), "give it --http-token-file");
    refused(&with_token, "--http-tls-cert and --http-tls-key, or --http-insecure");
    refused(&["--http-tls-cert", &cert], "needs --http-tls-key");
    refused(&["--http-tls-key", &key], "needs --http-tls-cert");
    refused(&["--http-tls-cert", &key, "--http-tls-key", &key], "holds no PEM certificates");
    refused(&["--http-tls-cert", &cert, "--http-tls-key", &cert], "holds no PEM private key");
    refused(&["--http-token-file", "/nowhere"], "can't be read");
    refused(&["--http", "example.org:1"], "has a host name where an IP is needed");

    files.write("short", "0123456789");
    refused(&["--http-token-file", &files.text("short")], "one line of 16 to 256");
    set_mode(&files.path("token"), 0o644);
    set_mode(&files.path("key.pem"), 0o604);
    refused(&["--http-token-file", &token], "is world-readable");
    refused(&["--http-tls-cert", &cert, "--http-tls-key", &key], "is world-readable");
    let other = Files::new();
    let strange = other.text("key.pem");
    refused(&["--http-tls-cert", &cert, "--http-tls-key", &strange], "can't be used together");
    other.certify(2020);
    let expired = other.text("cert.pem");
    // The exit code is 1 and not 2, because the certificate may be renewed at any time.
    refused_with(
        1,
        &["--http-tls-cert", &expired, "--http-tls-key", &strange],
        "has expired on 2020-",
    );
    let insecure = [&with_token[..], &["--http-insecure"]].concat();
    set_mode(&files.path("token"), 0o640);
    let agent = Agent::start("a", &insecure);
    assert!(agent.http.starts_with("0.0.0.0:"));
}

#[test]
fn only_health_checks_work_without_the_token() {
    let files = Files::new();
    let agent = Agent::start("a", &["--http-token-file", &files.text("token")]);
    let status = |path: &str, more: &str| {
        let head = format!("GET {path} HTTP/1.1\r\nHost: localhost{more}");
        let response = agent.request(&head, "");
        let asks = response.contains("www-authenticate: Basic realm=\"mingle\"");
        format!("{}{}", response.split(' ').nth(1).unwrap(), if asks { " asks" } else { "" })
    };
    for path in ["/healthz", "/readyz"] {
        assert_eq!(status(path, ""), "200", "{path}");
    }
    for path in ["/", "/v1/members", "/v1/watch", "/metrics", "/nowhere", "/page/app.js"] {
        assert_eq!(status(path, ""), "401 asks", "{path}");
    }
    assert_eq!(status("/v1/members", "\r\nAuthorization: Bearer 0123456789abcdef"), "200");
    // A browser sends this when a user types the token as the password: ":0123456789abcdef".
    assert_eq!(status("/", "\r\nAuthorization: Basic OjAxMjM0NTY3ODlhYmNkZWY="), "200");
    assert_eq!(status("/v1/members", "\r\nAuthorization: Bearer 0123456789abcde"), "401 asks");
}

#[test]
fn only_allowed_host_names_are_accepted() {
    let agent = Agent::start("a", &["--http-allowed-host", "agent.example.org"]);
    let status = |host: &str| {
        let response = agent.request(&format!("GET /v1/self HTTP/1.1\r\nHost: {host}"), "");
        response.split(' ').nth(1).unwrap().to_owned()
    };
    for (host, expected) in [
        ("agent.example.org", "200"),
        ("AGENT.example.org:7374", "200"),
        ("localhost", "200"),
        ("example.org", "403"),
        ("10.0.0.7", "403"),
    ] {
        assert_eq!(status(host), expected, "{host}");
    }
}

#[cfg(unix)]
#[test]
fn a_unix_socket_is_private_and_removed_with_its_agent() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("mingle.sock");
    let place = format!("unix:{}", path.display());
    let mut agent = Agent::start("a", &["--http", &place]);
    assert_eq!(agent.http, place);
    assert!(run_fine(&["members", "--http", &place]).contains("alive"));
    assert!(agent.ask(&["info"]).contains(&place));
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let base = ["agent", "--bind", "127.0.0.1:0", "--http", &place];
    assert!(run_refused(&base, 1).contains("another agent is listening at unix:"));

    agent.kill();
    assert!(path.exists());
    assert!(run_refused(&["members", "--http", &place], 3).contains("no agent responds"));
    let mut again = Agent::start("a", &["--http", &place]);
    again.ask(&["leave"]);
    assert_eq!(again.exit_code(), Some(0));
    wait("the file is gone", || !path.exists());
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    // An agent does not remove a socket or file that is no longer its own.
    let mut first = Agent::start("a", &["--http", &place]);
    std::fs::remove_file(&path).unwrap();
    let second = Agent::start("b", &["--http", &place]);
    first.signal("-TERM");
    assert_eq!(first.exit_code(), Some(0));
    assert!(second.ask(&["members"]).contains("alive"));
    drop(second);
    std::fs::remove_file(&path).unwrap();
    std::fs::write(&path, "something of value").unwrap();
    assert!(run_refused(&base, 2).contains("can't listen"));
    assert!(path.exists());
}

#[test]
fn a_token_can_do_only_what_its_scope_allows() {
    let files = Files::new();
    let scopes = ["read", "write", "admin"];
    for scope in scopes {
        files.write(scope, &format!("{scope}-0123456789abcdef"));
    }
    files.write("token", &scopes.map(|it| format!("{it} {it}-0123456789abcdef\n")).concat());
    let agent = Agent::start("a", &["--http-token-file", &files.text("token")]);
    let commands: [(&[&str], &str); 5] = [
        (&["members"], "read"),
        (&["kv", "list"], "read"),
        (&["kv", "put", "a", "b"], "write"),
        (&["event", "deploy"], "write"),
        (&["tags", "--set", "a=b"], "admin"),
    ];
    for (command, needed) in commands {
        let too_weak = scopes.iter().position(|&scope| scope == needed).unwrap();
        for (rank, file) in scopes.into_iter().chain(["token"]).enumerate() {
            let flags = ["--http", &agent.http, "--http-token-file", &files.text(file)];
            let line = [command, &flags].concat();
            if rank < too_weak {
                let expected = format!("needs the scope {needed}, and the token has only {file}");
                assert!(run_refused(&line, 1).contains(&expected), "{line:?}");
            } else {
                run_fine(&line);
            }
        }
    }
}
