//! A serde struct as the tags of a member, and the tags of the host.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use mingle::error::MetaError;
use mingle::serf::Delegate;
use mingle::{Cluster, StartError, Target};
use serde::{Deserialize, Serialize};

use crate::common::{eventually, loopback};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Role {
    Primary,
    Replica,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Port(u16);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Database {
    role: Role,
    port: Port,
    load: f32,
    offset: i128,
    #[serde(rename = "read-only")]
    read_only: bool,
    lag: Duration,
    started: SystemTime,
    admin: SocketAddr,
    follows: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shard: Option<char>,
}

fn database() -> Database {
    Database {
        role: Role::Replica,
        port: Port(5432),
        load: 0.1,
        offset: -7,
        read_only: true,
        lag: Duration::from_millis(1500),
        started: SystemTime::UNIX_EPOCH + Duration::from_secs(1_766_239_200),
        admin: ([127, 0, 0, 1], 80).into(),
        follows: Some("db-0".to_owned()),
        shard: Some('a'),
    }
}

fn text(node: &Cluster) -> String {
    let tags = node.local().tags();
    tags.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// A struct with one field of any type.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct One<T> {
    it: T,
}

#[tokio::test]
async fn a_struct_is_stored_as_ordinary_tags_and_read_by_other_members() {
    let db = loopback("db").tag("dc", "eu").metadata(&database()).start().await.unwrap();
    assert_eq!(
        text(&db),
        "admin=127.0.0.1:80,dc=eu,follows=db-0,lag=1s 500ms,load=0.1,offset=-7,port=5432,\
         read-only=true,role=replica,shard=a,started=2025-12-20T14:00:00Z"
    );
    let web = loopback("web").start().await.unwrap();
    assert!(web.join([db.local_addr()]).await.succeeded());
    let seen = &web.select(&Target::tag("role", "replica"))[0];
    assert_eq!(seen.metadata(), Ok(database()));
    assert_eq!(seen.tag("lag"), Ok(Some(database().lag)));
    let primary = Database { role: Role::Primary, follows: None, shard: None, ..database() };
    db.set_metadata(&primary).await.unwrap();
    let read = || web.member("db").unwrap().metadata::<Database>().unwrap();
    eventually("the change arrives", || read() == primary).await;
}

#[tokio::test]
async fn new_metadata_replaces_the_last_and_keeps_other_and_reserved_tags() {
    let node = loopback("a").application("shop", 1..=2).metadata(&database());
    let node = node.start().await.unwrap();
    node.set_metadata(&One { it: 1 }).await.unwrap();
    assert_eq!(text(&node), "it=1,mingle.app=shop/1-2");
    assert_eq!(node.local().metadata(), Ok(One { it: 1 }), "reserved tags are not unknown fields");
    node.set_tag("dc", &1).await.unwrap();
    node.set_metadata(&BTreeMap::from([("a", 2)])).await.unwrap();
    let all = BTreeMap::from([("a".to_owned(), 2), ("dc".to_owned(), 1)]);
    assert_eq!(node.local().metadata(), Ok(all));
    node.set_tag("it", &5).await.unwrap();
    node.set_metadata(&One { it: None::<u8> }).await.unwrap();
    assert_eq!(text(&node), "dc=1,mingle.app=shop/1-2");
}

#[tokio::test]
async fn tags_are_read_as_people_type_them_or_the_error_names_the_field() {
    let node = loopback("db").metadata(&database()).start().await.unwrap();
    let good = node.local().tags();
    let read = async |key: &str, value: Option<&str>| {
        let mut tags = good.clone();
        tags.remove(key);
        tags.extend(value.map(|value| (key.to_owned(), value.to_owned())));
        node.set_tags(tags).await.unwrap();
        node.local().metadata::<Database>()
    };
    for (key, value) in [("role", " Replica"), ("read-only", "YES"), ("lag", "1500ms"), ("x", "")] {
        assert_eq!(read(key, Some(value)).await, Ok(database()), "{key}");
    }
    let table = [
        ("port", None, "the member has no such tag"),
        ("port", Some("70000"), "\"70000\" is not a whole number from 0 in the range of its type"),
        ("role", Some("\u{1b}[2J"), "\"\\u{1b}[2J\" is not one of primary, replica"),
        ("lag", Some(""), "\"\" is not a duration like 1m 30s"),
        ("started", Some("noon"), "\"noon\" is not a time like 2026-12-20T14:00:00Z"),
        ("admin", Some("here"), "invalid socket address syntax"),
    ];
    for (key, value, reason) in table {
        let error = read(key, value).await.unwrap_err();
        let expected = format!("invalid metadata of member \"db\" in the field {key:?}: {reason}");
        assert_eq!((error.to_string(), error.field.as_deref()), (expected, Some(key)));
    }
    assert_eq!(node.local().metadata::<One<u8>>().unwrap_err().field.as_deref(), Some("admin"));
    node.set_tags([("it", "1")]).await.unwrap();
    let error = node.local().metadata::<One<Vec<u8>>>().unwrap_err().to_string();
    assert!(error.contains("\"it\": a list does not fit"), "{error}");
}

#[tokio::test]
async fn a_value_that_does_not_fit_gives_one_error_and_changes_nothing() {
    async fn check(node: &Cluster, value: impl Serialize, expected: &str) {
        let at_start = loopback("b").metadata(&value).validate().unwrap_err();
        let later = node.set_metadata(&value).await.unwrap_err();
        for error in [at_start.to_string(), later.to_string()] {
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(text(node), "it=1");
    }
    let node = loopback("a").metadata(&One { it: 1 }).start().await.unwrap();
    check(&node, One { it: "x".repeat(600) }, "take 608 bytes").await;
    check(&node, One { it: vec![1] }, "in the field \"it\": a list does not fit").await;
    check(&node, One { it: One { it: 1 } }, "\"it\": a nested struct or map does not fit").await;
    check(&node, One { it: Ok::<u8, u8>(1) }, "\"it\": an enum with data does not fit").await;
    check(&node, 7, "invalid metadata: a single value does not fit").await;
    check(&node, BTreeMap::from([("mingle.url", "x")]), "\"mingle.\" are reserved").await;
    let far = SystemTime::UNIX_EPOCH + Duration::from_secs(300_000_000_000);
    check(&node, One { it: far }, "\"it\": the time is after the year 9999").await;
    node.set_metadata(&One { it: "x".repeat(504) }).await.unwrap();
    assert_eq!(node.local().meta().len(), 512);
}

#[tokio::test]
async fn a_node_with_opaque_meta_has_no_metadata() {
    let opaque = || loopback("a").delegate(Delegate::NONE);
    assert!(matches!(opaque().metadata(&One { it: 1 }).validate(), Err(StartError::Metadata(_))));
    let node = opaque().meta("bytes").start().await.unwrap();
    assert!(matches!(node.set_metadata(&One { it: 1 }).await, Err(MetaError::Metadata(_))));
    assert_eq!(node.local().meta(), b"bytes");
}

#[tokio::test]
async fn other_members_read_the_tags_of_the_host() {
    #[derive(Deserialize)]
    struct Host {
        os: String,
        arch: String,
        cpus: usize,
        memory: Option<u64>,
    }
    let (a, b) = (loopback("a").host_tags().start().await, loopback("b").start().await);
    let (a, b) = (a.unwrap(), b.unwrap());
    assert!(b.join([a.local_addr()]).await.succeeded());
    let host: Host = b.member("a").unwrap().metadata().unwrap();
    assert_eq!((&*host.os, &*host.arch), (std::env::consts::OS, std::env::consts::ARCH));
    assert_eq!(host.cpus, std::thread::available_parallelism().unwrap().get());
    let kibibytes = std::fs::read_to_string("/proc/meminfo")
        .ok()
        .map(|info| info.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap());
    // A container may show less than the machine has.
    assert!(host.memory >= kibibytes.map(|total| total >> 10), "{:?}", host.memory);
}
