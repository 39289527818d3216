//! Certificate revocation lists in the CA file.

use std::fs;

use mingle::State;
use rcgen::{
    CertificateParams, CertificateRevocationList, CertificateRevocationListParams, KeyIdMethod,
    RevokedCertParams, date_time_ymd,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Files, Signer, has_ended, start};
use crate::common::{eventually, soon, states};

fn numbered(serial: u64) -> impl Fn(&mut CertificateParams) {
    move |params| params.serial_number = Some(serial.into())
}

/// Returns a CRL that expired long ago, which must make no difference.
fn list(by: &Signer, serials: &[u64]) -> CertificateRevocationList {
    let entry = |&serial: &u64| RevokedCertParams {
        serial_number: serial.into(),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: Some(rcgen::RevocationReason::KeyCompromise),
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2020, 2, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(&by.issuer).unwrap()
}

impl Files {
    fn append(&self, text: &str) {
        self.write("authority", &(self.text("authority") + text));
    }

    fn revoke(&self, by: &Signer, serials: &[u64]) {
        self.append(&list(by, serials).pem().unwrap());
    }

    /// Returns `true` if the member's own CA file revokes its certificate.
    fn is_revoked(&self) -> bool {
        self.read().inspect_err(|error| assert!(error.contains("is revoked"), "{error}")).is_err()
    }
}

#[tokio::test]
async fn a_revoked_member_loses_its_connections_and_joins_in_no_direction() {
    let evict = async |kind| {
        let root = Signer::root("root");
        let files = [1, 2, 3].map(|serial| root.issue(numbered(serial)));
        let a = start("a", kind, &files[0]).await;
        let (b, c) = (start("b", kind, &files[1]).await, start("c", kind, &files[2]).await);
        let ([mut of_b, mut to_b], [_of_c, mut to_c]) = (b.connect(&a).await, c.connect(&a).await);
        let [mut dialled, _accepted] = a.connect(&c).await;
        for (node, files) in [(&a, &files[0]), (&b, &files[1])] {
            files.revoke(&root, &[3]);
            node.identity.reload().unwrap();
        }
        has_ended(&mut to_c).await;
        has_ended(&mut dialled).await;
        c.is_refused(
            &a.seed,
            "rejects this node's certificate, because it or an intermediate one is revoked",
        )
        .await;
        a.is_refused(&c.seed, "is revoked by a CRL").await;
        a.has_refused("is revoked by a CRL").await;
        // Neither an indirect probe nor a relay keeps it alive.
        let is_dead = || states(&a.node).get("c") == Some(&State::Dead);
        eventually("c counts as dead", is_dead).await;
        of_b.write_u8(7).await.unwrap();
        of_b.flush().await.unwrap();
        assert_eq!(soon(to_b.read_u8()).await.unwrap(), 7, "{kind}");

        files[2].renew(&root.issue(numbered(4)));
        c.identity.reload().unwrap();
        soon(async { while !c.node.join([&a.seed]).await.succeeded() {} }).await;
    };
    tokio::join!(Box::pin(evict("tls")), Box::pin(evict("quic")), Box::pin(evict("websocket")));
}

#[test]
fn all_lists_of_a_ca_apply_in_any_order() {
    let root = Signer::root("root");
    // The first bit of 200 is set, so its encoding has padding.
    for (serial, is_revoked) in [(1, true), (200, true), (3, false)] {
        let files = root.issue(numbered(serial));
        for serials in [&[][..], &[1], &[200], &[]] {
            files.revoke(&root, serials);
        }
        assert_eq!(files.is_revoked(), is_revoked, "{serial}");
    }
}

#[test]
fn a_list_does_not_affect_another_ca_even_with_the_same_name() {
    let [old, new, other] = ["root", "root", "other"].map(Signer::root);
    for (by, is_revoked) in [(&old, true), (&new, false), (&other, false)] {
        let files = by.issue(numbered(1)).trusting(&[&new, &old, &other]);
        files.revoke(&old, &[1]);
        assert_eq!(files.is_revoked(), is_revoked);
    }
}

#[test]
fn a_root_is_not_revoked_with_a_member_that_has_its_serial_number() {
    let root = Signer::new("root", None, numbered(1));
    let files = root.issue(numbered(2)).followed_by(&root);
    files.revoke(&root, &[1]);
    assert!(!files.is_revoked());
}

#[test]
fn an_intermediate_ca_can_revoke_and_be_revoked() {
    let root = Signer::root("root");
    let middle = Signer::new("middle", Some(&root), numbered(1));
    let low = Signer::new("low", Some(&middle), numbered(2));
    let member = || low.issue(numbered(3));
    let with_chain = || member().followed_by(&low).followed_by(&middle);
    for (files, by, serial, is_revoked) in [
        (with_chain().trusting(&[&root]), &root, 1, true),
        (with_chain().trusting(&[&root]), &root, 3, false),
        (with_chain().trusting(&[&root, &low]), &low, 3, true),
        (with_chain().trusting(&[&root, &low]), &low, 1, false),
        // The member needs no chain if the file has its issuer, and must not escape that way.
        (member().trusting(&[&low, &middle, &root]), &root, 1, true),
    ] {
        files.revoke(by, &[serial]);
        assert_eq!(files.is_revoked(), is_revoked, "{serial}");
    }
}

#[tokio::test]
async fn an_invalid_list_is_an_error_and_leaves_the_previous_lists_in_force() {
    let root = Signer::root("root");
    let files = [1, 2, 3].map(|serial| root.issue(numbered(serial)));
    files[0].revoke(&root, &[3]);
    let a = start("a", "tls", &files[0]).await;
    let pem = |by: &Signer| list(by, &[2]).pem().unwrap().into_bytes();
    for (appended, words) in [
        (pem(&Signer::root("other")), "CRL of \"CN=other\", but not the certificate of that CA"),
        (pem(&Signer::root("root")), "CRL of \"CN=root\" whose signature does not match"),
        (pem(&root)[..100].to_vec(), "corrupt PEM"),
        (root.pem.replace("CERTIFICATE", "X509 CRL").into_bytes(), "corrupt CRL"),
        (list(&root, &[2]).der().to_vec(), "a CRL in DER format"),
    ] {
        fs::write(files[0].path("authority"), [root.pem.as_bytes(), &appended].concat()).unwrap();
        for error in [files[0].read().unwrap_err(), a.identity.reload().unwrap_err().to_string()] {
            assert!(error.contains(words), "{words:?} is not in {error:?}");
        }
    }
    start("b", "tls", &files[1]).await.connect(&a).await;
    start("c", "tls", &files[2]).await.is_refused(&a.seed, "is revoked").await;
}
