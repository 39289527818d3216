//! The answers and the timing of the network.

use std::io::ErrorKind;
use std::time::Duration;

use mingle::transport::{AnyTransport, Transport};
use mingle_test::{Cut, Host, Uplink, World, for_seeds_exactly};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};

use crate::SECOND;

type Stream = <AnyTransport as Transport>::Stream;

/// Starts two hosts with a transport, and nothing else.
async fn pair(world: &World) -> [Host<AnyTransport>; 2] {
    let hosts = world.hosts(2, async |host| host.transport(7946));
    world.sleep(SECOND).await;
    hosts.try_into().unwrap()
}

/// Returns the result of a dial, and its whole seconds.
async fn dial(from: &Host<AnyTransport>, to: &Host<AnyTransport>) -> (Option<ErrorKind>, u64) {
    let to = to.address();
    from.run(async move |transport| {
        let began = Instant::now();
        (transport.dial(to).await.err().map(|error| error.kind()), began.elapsed().as_secs())
    })
    .await
}

async fn connect([a, b]: &[Host<AnyTransport>; 2]) -> (Stream, Stream) {
    let to = b.address();
    let near = a.run(async move |transport| transport.dial(to).await.unwrap()).await;
    (near, b.run(async |transport| transport.accept().await.unwrap().0).await)
}

#[test]
fn a_dial_tells_dead_processes_from_paused_ones_and_from_dead_machines() {
    for_seeds_exactly(0..3, |world| async move {
        let [a, b] = pair(&world).await;
        b.pause().await;
        assert_eq!(dial(&a, &b).await, (None, 0));
        b.kill().await;
        assert_eq!(dial(&a, &b).await, (Some(ErrorKind::ConnectionRefused), 0));
        b.power_cut().await;
        assert_eq!(dial(&a, &b).await, (Some(ErrorKind::TimedOut), 127));
        b.restart().await;
        a.unplug().await;
        assert_eq!(dial(&a, &b).await, (Some(ErrorKind::NetworkUnreachable), 0));
        a.plug_in().await;
        world.cut(&b, &a).await;
        let heal = async { (world.sleep(4 * SECOND).await, world.heal().await) };
        assert_eq!(tokio::join!(dial(&a, &b), heal).0, (None, 4));
    });
}

#[test]
fn a_stream_stalls_in_a_partition_and_backs_off() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = pair(&world).await;
        let (mut near, mut far) = connect(&hosts).await;
        world.partition(&hosts[..1]).await;
        let began = world.elapsed();
        near.write_all(&[7]).await.unwrap();
        world.sleep(7 * SECOND).await;
        world.heal().await;
        assert_eq!(far.read_u8().await.unwrap(), 7);
        // The retries come after 0.2, 0.6, 1.4, 3.0, 6.2 and 12.6 s.
        assert_eq!((world.elapsed() - began).as_millis() / 100, 126);
    });
}

#[test]
fn a_stream_without_acknowledgements_delivers_only_its_first_bytes_and_breaks() {
    for_seeds_exactly(0..1, |world| async move {
        world.set_time_limit(1000 * SECOND);
        let hosts = pair(&world).await;
        let (mut near, mut far) = connect(&hosts).await;
        world.cut(&hosts[1], &hosts[0]).await;
        near.write_all(&[1]).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 1);
        near.write_all(&[2]).await.unwrap();
        assert!(timeout(60 * SECOND, far.read_u8()).await.is_err());
        assert_eq!(near.read_u8().await.unwrap_err().kind(), ErrorKind::TimedOut);
    });
}

#[test]
fn a_kill_ends_streams_and_a_power_cut_is_noticed_by_a_later_write() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = pair(&world).await;
        let (mut near, _far) = connect(&hosts).await;
        hosts[1].restart().await;
        assert_eq!(near.read(&mut [0]).await.unwrap(), 0);
        world.sleep(SECOND).await;
        let (mut near, _far) = connect(&hosts).await;
        hosts[1].power_cut().await;
        hosts[1].restart().await;
        assert!(timeout(40 * SECOND, near.read_u8()).await.is_err());
        near.write_all(&[1]).await.unwrap();
        assert_eq!(near.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        let (mut near, _far) = connect(&hosts).await;
        hosts[1].power_cut().await;
        hosts[1].restart().await;
        near.shutdown().await.unwrap();
        let error = timeout(SECOND, near.read_u8()).await.unwrap().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    });
}

#[test]
fn a_long_transfer_waits_for_its_reader_and_arrives_whole_despite_loss() {
    for_seeds_exactly(0..3, |world| async move {
        let (mut near, mut far) = connect(&pair(&world).await).await;
        world.set_loss(0.3);
        let bytes = b"0123456".repeat(300_000);
        let sent = bytes.clone();
        let writer = tokio::spawn(async move { near.write_all(&sent).await });
        world.sleep(10 * SECOND).await;
        assert!(!writer.is_finished());
        let mut received = Vec::new();
        far.read_to_end(&mut received).await.unwrap();
        assert!(received == bytes);
    });
}

#[test]
fn packets_take_their_delay_and_some_get_lost() {
    for_seeds_exactly(0..3, |world| async move {
        let [a, b] = pair(&world).await;
        world.set_delay(Duration::from_millis(100)..=Duration::from_millis(200));
        world.set_loss(0.5);
        (0..1000).for_each(|_| a.output().try_send_to(b"x", b.address()).unwrap());
        let waiting = || (0..).take_while(|_| b.output().try_recv_from(&mut [0]).is_ok()).count();
        world.sleep(Duration::from_millis(99)).await;
        assert_eq!(waiting(), 0);
        world.sleep(Duration::from_millis(101)).await;
        assert!((400..600).contains(&waiting()));
        world.sleep(SECOND).await;
        assert_eq!(waiting(), 0);
    });
}

#[test]
fn overlapping_outages_end_separately() {
    for_seeds_exactly(0..1, |world| async move {
        let [a, b] = pair(&world).await;
        let passes = async |from: &Host<AnyTransport>, to: &Host<AnyTransport>| {
            from.output().try_send_to(b"x", to.address()).unwrap();
            world.sleep(SECOND).await;
            to.output().try_recv_from(&mut [0]).is_ok()
        };
        let both_ways = world.outage([&a], [&b], Cut::Partition);
        let one_way = world.outage([&a], [&b], Cut::OneWay);
        assert_eq!([passes(&a, &b).await, passes(&b, &a).await], [false, false]);
        drop(both_ways);
        assert_eq!([passes(&a, &b).await, passes(&b, &a).await], [false, true]);
        drop(one_way);
        assert_eq!([passes(&a, &b).await, passes(&b, &a).await], [true, true]);
    });
}

#[test]
fn a_delayed_response_arrives_before_the_next_fault() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = pair(&world).await;
        let (mut near, mut far) = connect(&hosts).await;
        let call = async {
            world.sleep(5 * SECOND).await;
            let began = world.elapsed();
            near.write_all(&[1]).await.unwrap();
            far.read_u8().await.unwrap();
            far.write_all(&[2]).await.unwrap();
            assert_eq!(near.read_u8().await.unwrap(), 2);
            (world.elapsed() - began).as_millis() / 100
        };
        let faults = async {
            world.delay_response(&hosts[0], 2 * SECOND).await;
            world.partition(&hosts[..1]).await;
        };
        assert_eq!(tokio::join!(call, faults).0, 20);
    });
}

#[test]
fn keepalive_ends_an_idle_stream_to_a_dead_host() {
    for (restarts, expected) in
        [(false, (ErrorKind::TimedOut, 12)), (true, (ErrorKind::ConnectionReset, 0))]
    {
        for_seeds_exactly(0..1, move |world| async move {
            world.set_time_limit(800 * SECOND);
            let hosts = pair(&world).await;
            let (mut near, _far) = connect(&hosts).await;
            hosts[1].power_cut().await;
            if restarts {
                hosts[1].restart().await;
            }
            let error = hosts[0].run(async move |_| near.read_u8().await).await.unwrap_err();
            assert_eq!((error.kind(), world.elapsed().as_secs() / 60), expected);
        });
    }
}

#[test]
fn a_stream_fills_an_uplink_and_delays_its_packets() {
    for_seeds_exactly(0..2, |world| async move {
        let hosts = pair(&world).await;
        let site = world.site(Uplink::new(SECOND / 20).bandwidth(1_000_000).queue(SECOND / 2));
        site.add(&hosts[1..]);
        let (mut near, mut far) = connect(&hosts).await;
        let data = Vec::from_iter((0..625_000_u32).flat_map(u32::to_le_bytes));
        let (sent, began) = (data.clone(), world.elapsed());
        let writing = hosts[0].run(async move |_| near.write_all(&sent).await.unwrap());
        let reading = hosts[1].run(async move |_| {
            let mut received = Vec::new();
            far.read_to_end(&mut received).await.map(|_| received)
        });
        let packet = async {
            world.sleep(10 * SECOND).await;
            // A full queue drops some packets.
            loop {
                let sent = world.elapsed();
                hosts[0].output().try_send_to(b"ping", hosts[1].address()).unwrap();
                if hosts[1].run(async |it| timeout(SECOND, it.readable()).await.is_ok()).await {
                    return (world.elapsed() - sent).as_millis();
                }
            }
        };
        let ((), received, delay) = tokio::join!(writing, reading, packet);
        assert!(received.unwrap() == data);
        assert!((20..23).contains(&(world.elapsed() - began).as_secs()), "{:?}", world.elapsed());
        assert!((250..600).contains(&delay), "the packet took {delay} ms");
        assert!((2_550_000..2_650_000).contains(&site.bytes_received()));
    });
}
