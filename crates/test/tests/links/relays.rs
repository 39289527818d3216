//! A relay serves only the streams that it is for, whatever a member asks.

use std::net::SocketAddr;

use mingle::transport::{AnyTransport, Transport};
use mingle::{Builder, Cluster, Config, State};
use mingle_test::{Host, World, for_seeds};
use mingle_wire::messaging::{Accepted, Opening, SALT};
use mingle_wire::{Envelope, Parties, Side, StreamDecoder, StreamMessage, memberlist};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::fleet::SECOND;

type Stream = <AnyTransport as Transport>::Stream;

/// Returns five members without a key, and a host that speaks the protocol by hand.
async fn start(
    world: &World,
    adapt: fn(usize, Builder) -> Builder,
) -> (Vec<Host<Cluster>>, Host<AnyTransport>) {
    let members = world.hosts(5, move |host| {
        adapt(host.index(), host.adapt(Cluster::builder(host.name())).seeds(["host-0"])).start()
    });
    let client = world.hosts(1, async |host| host.transport(7946).map(AnyTransport::new)).remove(0);
    world.sleep(5 * SECOND).await;
    (members, client)
}

/// Sends a first message. Returns `None` if the stream ends without a response.
async fn ask(stream: &mut Stream, [from, to]: [&str; 2], opening: Opening<'_>) -> Option<Accepted> {
    let (envelope, mut message, mut sealed) = (Envelope::default(), Vec::new(), Vec::new());
    Parties::new(to, from).encode_strict(
        Opening::NUMBER,
        &opening.encode(&[0; SALT]),
        &mut message,
    );
    envelope.seal_stream(&message, Side::Dialer, [0; 12], &mut sealed);
    stream.write_all(&sealed).await.ok()?;
    let mut decoder = StreamDecoder::new(Side::Listener);
    loop {
        decoder.push(&[stream.read_u8().await.ok()?]);
        if let Some(body) = decoder.poll(&envelope).unwrap() {
            let Ok(StreamMessage::Ack(ack)) = memberlist::decode_stream(&body) else { panic!() };
            return Accepted::of(ack.seq);
        }
    }
}

/// Asks host 0 for a stream to a member.
async fn relay(transport: &AnyTransport, from: &str, to: &str) -> (Stream, Option<Accepted>) {
    let mut stream = transport.dial(SocketAddr::from(([10, 1, 0, 0], 7946))).await.unwrap();
    let answer = ask(&mut stream, [from, "host-0"], Opening::Relay { to }).await;
    (stream, answer)
}

async fn open_streams(host: &Host<Cluster>) -> u64 {
    host.run(async |node| node.stats().await.get("relayed_streams_open").unwrap()).await
}

#[test]
fn a_relay_connects_only_members_and_only_once() {
    for_seeds(0..1, |world| async move {
        let (members, client) = start(&world, |index, it| it.relays(index != 3)).await;
        members[4].kill().await;
        let is_dead = |node: &Cluster| node.member("host-4").unwrap().state == State::Dead;
        world.until("it is dead", || members[0].is(is_dead)).await;
        let check = async |transport: &AnyTransport| {
            let targets = ["host-0", "host-1", "host-3", "host-4", "stranger", "10.1.0.2:7946"];
            for (from, to) in
                targets.map(|to| ("host-1", to)).into_iter().chain([("stranger", "host-2")])
            {
                assert_ne!(relay(transport, from, to).await.1, Some(Accepted::Yes), "{from} {to}");
            }
            for (next, expected) in [
                (Opening::Session, Some(Accepted::Yes)),
                (Opening::Relay { to: "host-0" }, None),
                (Opening::Relayed { from: "host-0" }, None),
            ] {
                let (mut stream, answer) = relay(transport, "host-1", "host-2").await;
                assert_eq!(answer, Some(Accepted::Yes));
                assert_eq!(ask(&mut stream, ["host-1", "host-2"], next).await, expected);
            }
        };
        client.run(check).await;
    });
}

#[test]
fn a_relay_serves_no_address_outside_the_allowed_networks() {
    for_seeds(0..1, |world| async move {
        let adapt = |_, it: Builder| {
            let cidrs_allowed = ["10.1.0.0/30", "10.1.0.4/32"].map(|it| it.parse().unwrap()).into();
            it.config(Config { cidrs_allowed, ..Config::lan() })
        };
        let (_members, client) = start(&world, adapt).await;
        let answer = client.run(async |it| relay(it, "host-1", "host-2").await.1).await;
        assert_eq!(answer, Some(Accepted::NoSubscriber));
    });
}

#[test]
fn the_streams_of_a_relay_are_bounded_and_end_with_their_members() {
    for_seeds(0..1, |world| async move {
        let (members, client) = start(&world, |_, it| it).await;
        let fill = async |transport: &AnyTransport| {
            let mut streams = Vec::new();
            for (from, to) in [(1, 2), (2, 3), (3, 1), (4, 1)] {
                let [from, to] = [from, to].map(|index| format!("host-{index}"));
                for _ in 0..64 {
                    let (mut stream, _) = relay(transport, &from, &to).await;
                    assert_eq!(
                        ask(&mut stream, [&from, &to], Opening::Session).await,
                        Some(Accepted::Yes)
                    );
                    streams.push(stream);
                }
                assert_eq!(relay(transport, &from, &to).await.1, Some(Accepted::TooMany));
            }
            assert_eq!(relay(transport, "host-0", "host-1").await.1, Some(Accepted::TooMany));
            streams
        };
        let streams = client.run(fill).await;
        assert_eq!(open_streams(&members[0]).await, 256);

        members[4].power_cut().await;
        world.sleep(40 * SECOND).await;
        assert_eq!(open_streams(&members[0]).await, 192);
        drop(streams);
        world.sleep(SECOND).await;
        assert_eq!(open_streams(&members[0]).await, 0);
    });
}
