//! Agents whose CA file contains a certificate revocation list.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationList,
    CertificateRevocationListParams, CertifiedIssuer, IsCa, KeyIdMethod, KeyPair,
    RevokedCertParams, date_time_ymd,
};
use tempfile::TempDir;

use crate::process::{Agent, run, run_fine, run_refused, wait, write_secret};

struct Ca {
    folder: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Ca {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        Self { folder: tempfile::tempdir().unwrap(), issuer }
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        write_secret(&path, text);
        path.to_str().unwrap().to_owned()
    }

    /// Returns a file with a certificate and its key.
    fn issue(&self, serial: u64) -> String {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.serial_number = Some(serial.into());
        let key = KeyPair::generate().unwrap();
        let both = params.signed_by(&key, &self.issuer).unwrap().pem() + &key.serialize_pem();
        self.write(&serial.to_string(), &both)
    }

    /// Returns the CA's certificate, followed by a CRL with this serial number.
    fn revoking(&self, serial: u64) -> String {
        self.issuer.pem() + &self.list(serial).pem().unwrap()
    }

    fn list(&self, serial: u64) -> CertificateRevocationList {
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2120, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: serial.into(),
                revocation_time: date_time_ymd(2020, 1, 1),
                reason_code: Some(rcgen::RevocationReason::KeyCompromise),
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap()
    }
}

fn tls<'a>(own: &'a str, authority: &'a str) -> [&'a str; 8] {
    ["--transport", "tls", "--tls-cert", own, "--tls-key", own, "--tls-authority", authority]
}

#[test]
fn a_running_agent_is_evicted_within_30_seconds_without_a_reload() {
    let ca = Ca::new();
    let own = [1, 2, 3].map(|serial| ca.issue(serial));
    let [ours, stolen] = ["ours", "stolen"].map(|name| ca.write(name, &ca.issuer.pem()));
    let a = Agent::start("a", &tls(&own[0], &ours));
    let [b, c] = [("b", &own[1], &ours), ("c", &own[2], &stolen)].map(|(name, own, authority)| {
        Agent::start(name, &[&tls(own, authority)[..], &["--retry-join", &a.gossip()]].concat())
    });
    for agent in [&a, &b, &c] {
        for name in ["a", "b", "c"] {
            agent.wait_for_state(name, "alive");
        }
    }
    let has = |agent: &Agent, key| run(&["kv", "get", key, "--http", &agent.http]).status.success();
    a.ask(&["kv", "put", "before", "1"]);
    wait("c has the first write", || has(&c, "before"));

    ca.write("ours", &ca.revoking(3));
    let revoked = Instant::now();
    for agent in [&a, &b] {
        agent.wait_for_log("is revoked by a CRL");
    }
    assert!(revoked.elapsed() < Duration::from_secs(30), "{:?}", revoked.elapsed());
    a.ask(&["kv", "put", "after", "2"]);
    c.ask(&["kv", "put", "forged", "3"]);
    wait("b has the second write", || has(&b, "after"));
    a.wait_for_state("c", "dead");
    c.wait_for_log("the peer rejects this node's certificate");
    assert!(!run(&["join", &b.gossip(), "--http", &c.http]).status.success());
    assert!(!has(&c, "after") && !has(&a, "forged") && !has(&b, "forged"));

    let restart = [&["agent", "--bind", "127.0.0.1:0"], &tls(&own[2], &ours)[..]].concat();
    assert!(run_refused(&restart, 2).contains("has a certificate that is revoked"));
}

#[test]
fn an_agent_does_not_start_with_an_indirect_list() {
    let ca = Ca::new();
    // rcgen writes no indirect CRL, so turn the entry's reason into a critical certificateIssuer.
    let (reason, issuer) =
        (b"\x55\x1d\x15\x04\x03\x0a\x01\x01", b"\x55\x1d\x1d\x01\x01\xff\x04\x00");
    let mut list = ca.list(2).der().to_vec();
    let at = list.windows(reason.len()).position(|bytes| bytes == reason).unwrap();
    list[at..][..issuer.len()].copy_from_slice(issuer);
    let list = STANDARD.encode(list);
    let text =
        format!("{}-----BEGIN X509 CRL-----\n{list}\n-----END X509 CRL-----\n", ca.issuer.pem());
    let (own, authority) = (ca.issue(1), ca.write("authority", &text));
    let start = [&["agent", "--bind", "127.0.0.1:0"], &tls(&own, &authority)[..]].concat();
    assert!(run_refused(&start, 2).contains("contains an indirect CRL"));
}

#[test]
fn commands_reject_an_agent_whose_https_certificate_is_revoked() {
    let ca = Ca::new();
    let own = ca.issue(1);
    let agent = Agent::start("a", &["--http-tls-cert", &own, "--http-tls-key", &own]);
    let url = format!("https://{}", agent.http.trim_start_matches("https://"));
    let file = ca.write("trusted", &ca.revoking(2));
    let members = ["members", "--http", &url, "--http-ca", &file];
    assert!(run_fine(&members).contains("alive"));
    ca.write("trusted", &ca.revoking(1));
    assert!(run_refused(&members, 3).contains("is revoked by a CRL"));
    ca.write("trusted", &ca.revoking(1).replace(&ca.issuer.pem(), &Ca::new().issuer.pem()));
    assert!(run_refused(&members, 2).contains("whose signature does not match"));
}
