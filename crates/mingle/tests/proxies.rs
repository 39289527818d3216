//! Clusters behind real proxies, with the configurations in `deploy/proxies`.
//!
//! The test starts the proxies from Debian's packages `nginx` and `haproxy`.

#![cfg(all(target_os = "linux", feature = "websocket"))]
#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

use std::fmt::Write as _;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use mingle::transport::{Framed, Tcp, Tokens, WebSocket};
use mingle::{Change, Cluster, Config, EventKind};
use rcgen::{
    BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256,
    PKCS_ECDSA_P384_SHA384, SignatureAlgorithm,
};

const MEMBERS: usize = 32;

/// A proxy in the foreground. It is stopped when this is dropped.
struct Proxy {
    process: Child,
    /// The signal for a reload.
    reload: &'static str,
    folder: tempfile::TempDir,
    port: u16,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.signal("TERM");
        self.process.wait().unwrap();
    }
}

impl Proxy {
    fn signal(&self, signal: &str) {
        let id = self.process.id().to_string();
        assert!(Command::new("kill").args(["-s", signal, &id]).status().unwrap().success());
    }

    /// Starts a proxy in a new folder, which has a certificate and its configuration.
    fn start(
        program: &str,
        reload: &'static str,
        args: &[&str],
        algorithm: &'static SignatureAlgorithm,
        config: &dyn Fn(&Path, u16) -> String,
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        issue(folder.path(), algorithm);
        let port = free_port();
        fs::write(folder.path().join("config"), config(folder.path(), port)).unwrap();
        let log = fs::File::create(folder.path().join("log")).unwrap();
        let process = Command::new(program)
            .args(args)
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stderr(log.try_clone().unwrap())
            .stdout(log)
            .spawn()
            .unwrap_or_else(|error| {
                panic!("{program}: {error}; install Debian's package {program}")
            });
        let proxy = Self { process, reload, folder, port };
        let deadline = Instant::now() + Duration::from_secs(10);
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            let log = || fs::read_to_string(proxy.folder.path().join("log")).unwrap();
            assert!(Instant::now() < deadline, "{program} does not listen: {}", log());
            std::thread::sleep(Duration::from_millis(10));
        }
        proxy
    }
}

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

/// Writes an authority and a certificate for `localhost`.
fn issue(folder: &Path, algorithm: &'static SignatureAlgorithm) {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate_for(algorithm).unwrap();
    fs::write(folder.join("authority.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
    let (issuer, key) = (Issuer::new(params, key), KeyPair::generate_for(algorithm).unwrap());
    let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let certificate = params.signed_by(&key, &issuer).unwrap().pem();
    fs::write(folder.join("gossip-key.pem"), key.serialize_pem()).unwrap();
    fs::write(folder.join("both.pem"), certificate.clone() + &key.serialize_pem()).unwrap();
    fs::write(folder.join("gossip.pem"), certificate).unwrap();
}

/// Reads a configuration, and replaces its two members by others. `{n}` and `{at}` in `lines` stand
/// for the number and the address of each.
fn shipped(name: &str, members: &[SocketAddr], changes: &[(&str, String)]) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../deploy/proxies").join(name);
    let mut text = String::new();
    for line in fs::read_to_string(path).unwrap().lines() {
        if line.starts_with('#') || line.contains("10.0.0.2:7946") {
            continue;
        }
        if line.contains("10.0.0.1:7946") {
            for (n, at) in members.iter().enumerate() {
                let member = line.replace("10.0.0.1:7946", &at.to_string());
                writeln!(text, "{}", member.replace("web-1", &format!("web-{n}"))).unwrap();
            }
        } else {
            writeln!(text, "{line}").unwrap();
        }
    }
    for (from, to) in changes {
        assert!(text.contains(from), "{name} has no {from:?}");
        text = text.replace(from, to);
    }
    text
}

fn nginx(members: &[SocketAddr], algorithm: &'static SignatureAlgorithm, settings: &str) -> Proxy {
    let args = ["-p", ".", "-e", "stderr", "-c", "config"];
    Proxy::start("nginx", "HUP", &args, algorithm, &|folder, port| {
        let files = folder.to_str().unwrap();
        let changes =
            [("listen 443", format!("listen 127.0.0.1:{port}")), ("/etc/nginx", files.to_owned())];
        let gossip = shipped("nginx.conf", members, &changes);
        format!(
            "daemon off; pid pid; worker_processes 2; worker_rlimit_nofile 8192;\n\
             events {{ worker_connections 4096; }}\n\
             http {{ access_log off; client_body_temp_path a; proxy_temp_path b; \
             fastcgi_temp_path c; uwsgi_temp_path d; scgi_temp_path e;\n{settings}{gossip}}}\n"
        )
    })
}

fn haproxy(members: &[SocketAddr]) -> Proxy {
    Proxy::start(
        "haproxy",
        "USR2",
        &["-W", "-f", "config"],
        &PKCS_ECDSA_P256_SHA256,
        &|folder, port| {
            let files = folder.to_str().unwrap();
            let changes = [
                ("bind :443", format!("bind 127.0.0.1:{port}")),
                ("/etc/haproxy/gossip.pem", format!("{files}/both.pem")),
            ];
            let gossip = shipped("haproxy.cfg", members, &changes);
            format!("global\n    maxconn 4096\n{gossip}")
        },
    )
}

async fn join_behind(count: usize, proxy: fn(&[SocketAddr]) -> Proxy) {
    let mut listeners = Vec::new();
    for _ in 0..count {
        listeners.push(Tcp::bind("127.0.0.1:0".parse().unwrap()).await.unwrap());
    }
    let addresses: Vec<_> = listeners.iter().map(mingle::transport::Dialer::local_addr).collect();
    let proxy = tokio::task::spawn_blocking(move || proxy(&addresses)).await.unwrap();
    let url = |path: &str| format!("https://localhost:{}/{path}", proxy.port);
    let tokens = Tokens::new(["secret"]);
    let authority = proxy.folder.path().join("authority.pem");
    let began = Instant::now();
    let mut nodes = Vec::new();
    for (n, listener) in listeners.into_iter().enumerate() {
        let transport = WebSocket::new(url(&format!("web-{n}")).parse().unwrap());
        let transport = transport.tokens(&tokens).authority(&authority).unwrap().listen(listener);
        let node = Cluster::builder(format!("web-{n}")).config(Config::lan());
        nodes.push(node.seeds([url("web-0")]).start_on(Framed::new(transport)).unwrap());
    }
    let all = |nodes: &[Cluster]| {
        let alive = |node: &Cluster| node.members().iter().filter(|it| it.state.is_live()).count();
        nodes.iter().all(|node| alive(node) == count)
    };
    while !all(&nodes) {
        assert!(began.elapsed() < Duration::from_secs(30), "they do not find each other");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    println!("all {count} members know each other after {:?}", began.elapsed());
    for _ in 0..3 {
        proxy.signal(proxy.reload);
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    assert!(nodes[1].join([url("join")]).await.succeeded(), "any member answers there");
    for node in &nodes {
        assert!(all(std::slice::from_ref(node)));
        let failed = node.history().events.iter().any(
            |event| matches!(&event.kind, EventKind::Member(it) if it.change == Change::Failed),
        );
        assert!(!failed, "a reload is no death");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_behind_nginx_survive_its_reload() {
    join_behind(MEMBERS, |members| nginx(members, &PKCS_ECDSA_P256_SHA256, "")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_join_through_a_proxy_with_tls_1_2_and_a_p_384_key() {
    join_behind(2, |members| nginx(members, &PKCS_ECDSA_P384_SHA384, "ssl_protocols TLSv1.2;\n"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_behind_haproxy_survive_its_reload() {
    join_behind(MEMBERS, haproxy).await;
}
