//! The audit log.

use std::process::Stdio;

use serde_json::{Value, json};

use super::{ADMIN, Host, SHOP};
use crate::process::{DEADLINE, lines, mingle, wait};

impl Host {
    /// Starts an agent whose log has only the audit lines that follow.
    fn audited(format: &str) -> Self {
        let host = Self::start(&["--audit-log", "--log-level", "error", "--log-format", format]);
        host.agent.wait_for_log("bank-disk");
        host
    }

    /// Returns the message, token, operation, resource and result of the next line.
    fn next_line(&self) -> String {
        let line = self.agent.wait_for_log("mingle::audit");
        assert!(!line.contains(SHOP) && !line.contains("hunter2"), "{line}");
        let fields = &serde_json::from_str::<Value>(&line).unwrap()["fields"];
        assert!(fields["peer"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
        let names = ["message", "token", "operation", "resource", "result"];
        names.map(|name| fields[name].as_str().unwrap()).join(" ")
    }

    fn metric(&self, name: &str) -> usize {
        let text = self.http(ADMIN, "GET /metrics", "").text();
        text.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap()
    }
}

#[test]
fn each_change_and_each_rejection_is_one_line_but_reads_and_renewals_are_none() {
    let host = Host::audited("json");
    let expect = |token, request: &str, body: &str, line: &str| {
        let text = host.http(token, request, body).until("event: end");
        if !line.is_empty() {
            assert_eq!(host.next_line(), line, "{request}");
        }
        text
    };
    let key = "PUT /v1/kv/{store}/{*key}";
    expect(
        SHOP,
        "PUT /v1/kv/default/shop/a",
        "hunter2",
        &format!("change shop {key} default/shop/a ok"),
    );
    expect(SHOP, "GET /v1/kv/default/shop/a", "", "");
    expect(
        SHOP,
        "PUT /v1/kv/default/b",
        "",
        &format!("rejection shop {key} default/b missing_scope"),
    );
    expect(
        "hunter2hunter2hunter2",
        "PUT /v1/kv/default/b",
        "",
        &format!("rejection - {key} default/b unauthorized"),
    );
    expect(
        SHOP,
        "PUT /v1/kv/default/shop/a?ttl=x",
        "",
        &format!("change shop {key} default/shop/a invalid_request"),
    );
    let batch = json!({"entries": [{"key": "shop/é", "value": "hunter2"}], "remove": ["shop/è"]})
        .to_string();
    expect(SHOP, "POST /v1/kv/default?dry_run", &batch, "");
    expect(
        SHOP,
        "POST /v1/kv/default",
        &batch,
        "change shop POST /v1/kv/{store} default/shop/* ok",
    );
    let event = r#"{"name": "shop-a", "payload": "hunter2"}"#;
    expect(SHOP, "POST /v1/events", event, "change shop POST /v1/events shop-a ok");

    let line = "change shop POST /v1/council/{kind}/{name} locks/shop/a ok";
    let turn = expect(SHOP, "POST /v1/council/locks/shop%2Fa?wait&ttl=1h", "{}", line);
    let ticket = &turn.split_once("\"ticket\":\"").unwrap().1[..32];
    let mut waiter = host.http(SHOP, "POST /v1/council/locks/shop%2Fa?wait", "{}");
    waiter.until("event: still");
    drop(waiter);
    assert_eq!(host.next_line(), line.replace(" ok", " interrupted"));
    expect(SHOP, &format!("PUT /v1/leases/{ticket}"), "", "");
    let line = "change shop DELETE /v1/leases/{ticket} locks/shop/a ok";
    expect(SHOP, &format!("DELETE /v1/leases/{ticket}"), "", line);
    expect(
        "",
        &format!("PUT /v1/leases/{ticket}"),
        "",
        "rejection - PUT /v1/leases/{ticket}  unauthorized",
    );

    let line = "change root POST /v1/offers/{id}/report bank ok";
    expect(ADMIN, "POST /v1/offers/bank/report", "{}", line);
    expect(ADMIN, "POST /v1/offers/bank/report", "{}", "");
    host.consul(ADMIN, "PUT /v1/agent/check/pass/service:bank", "").text();
    host.consul(ADMIN, "PUT /v1/agent/check/fail/service:bank", "").text();
    let line = "change root PUT /v1/agent/check/{verb}/{*id} fail/service:bank ok";
    assert_eq!(host.next_line(), line);
}

#[test]
fn a_key_cannot_forge_a_line_or_a_field() {
    let host = Host::audited("text");
    host.http(SHOP, "PUT /v1/kv/default/a%22%20result=%22ok%22%0Amingle::audit%1B%E2%80%A8", "")
        .text();
    host.http(SHOP, "PUT /v1/kv/default/shop/last", "").text();
    let expected =
        r#"resource="default/a\" result=\"ok\"\nmingle::audit\u001b\u2028" result="missing_scope""#;
    let line = host.agent.wait_for_log("mingle::audit");
    assert!(line.ends_with(expected), "{line}");
    assert!(host.agent.wait_for_log("mingle::audit").contains("shop/last"));
}

#[test]
fn each_rejection_of_a_flood_is_logged_or_counted_and_hides_no_known_token() {
    let (host, mut sent) = (Host::audited("json"), 0);
    wait("the limit applies", || {
        sent += (0..50).filter(|_| host.http("", "GET /v1/kv", "").status == 401).count();
        host.metric("mingle_audit_rejections_unlogged_total") > 0
    });
    host.http(SHOP, "GET /v1/watch", "").text();
    let lines = std::iter::repeat_with(|| host.next_line());
    let logged = lines.take_while(|line| !line.starts_with("rejection shop")).count();
    assert_eq!(logged + host.metric("mingle_audit_rejections_unlogged_total"), sent);
    assert_eq!(host.metric("mingle_requests_rejected_total"), sent + 1);
}

#[test]
fn a_log_that_nobody_reads_blocks_no_change_and_counts_its_losses() {
    let mut command = mingle(&["agent", "--audit-log", "--json", "--bind", "127.0.0.1:0"]);
    command.args(["--http", "127.0.0.1:0"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let output = lines(child.stdout.take().unwrap());
    let agent = crate::process::Running(child, output);
    let ready: Value = serde_json::from_str(&agent.1.recv_timeout(DEADLINE).unwrap()).unwrap();
    let (url, client) = (format!("http://{}", ready["http"].as_str().unwrap()), ureq::agent());
    // The queue has 8,192 lines, and the pipe a few hundred.
    for _ in 0..10_000 {
        client
            .put(format!("{url}/v1/kv/default/key"))
            .send("1")
            .unwrap()
            .body_mut()
            .read_to_vec()
            .unwrap();
    }
    let text =
        client.get(format!("{url}/metrics")).call().unwrap().body_mut().read_to_string().unwrap();
    let lost = text.lines().find_map(|line| line.strip_prefix("mingle_log_lines_dropped_total "));
    assert!((1..2000).contains(&lost.unwrap().parse::<u32>().unwrap()), "{lost:?}");
}
