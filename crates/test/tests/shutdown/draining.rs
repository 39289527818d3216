//! The wait until other members know that a node drains.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::shutdown::Unfinished;
use mingle::transport::{AnyTransport, Transport};
use mingle::{Cluster, Config, Target};
use mingle_services::{Service, Status};
use mingle_test::for_seeds;

use crate::fleet::{LIMIT, MS, Program, SECOND, has_write, shut_down, start, write};

#[test]
fn the_application_finishes_only_after_every_member_has_stopped_picking_it() {
    for_seeds(0..5, |world| async move {
        let hosts = start(&world, 6, Config::wan).await;
        hosts[5]
            .run(async |it| it.services.offer(Service::new("web", 80), Status::Passing))
            .await
            .unwrap();
        let clients = Vec::from_iter(hosts[..5].iter().map(|it| it.output().services.clone()));
        world.until("all pick it", || clients.iter().all(|it| it.pick("web").is_some())).await;
        world.cut(&hosts[5], &hosts[0]).await;
        hosts[1].pause().await;
        let end = hosts[5].run(async move |it: &Program| {
            let check = async { assert!(clients.iter().all(|it| it.pick("web").is_none())) };
            it.node.shutdown(LIMIT).finish(check).await
        });
        let resume = async {
            world.sleep(1500 * MS).await;
            hosts[1].resume().await;
        };
        assert_eq!(tokio::join!(end, resume).0.unfinished, []);
    });
}

#[test]
fn a_silent_member_is_named_and_leaves_time_for_later_steps() {
    for limit in [SECOND, Duration::MAX] {
        for_seeds(0..3, move |world| async move {
            let hosts = start(&world, 4, Config::wan).await;
            hosts[0].power_cut().await;
            write(&hosts[3], 50_000).await;
            let (report, time) = shut_down(&hosts[3], limit).await;
            assert_eq!(
                report.unfinished,
                [Unfinished::Draining { members: vec!["host-0".into()] }]
            );
            assert!(time < 5 * SECOND, "{time:?}");
            assert!(hosts[1..3].iter().any(|host| has_write(host, &hosts[3])));
        });
    }
}

#[test]
fn a_dead_member_delays_nothing() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world, 4, Config::lan).await;
        hosts[0].power_cut().await;
        world.sleep(60 * SECOND).await;
        write(&hosts[3], 10).await;
        let (report, time) = shut_down(&hosts[3], LIMIT).await;
        assert!(report.is_complete() && time < 200 * MS, "{report} after {time:?}");
    });
}

#[test]
fn a_large_cluster_confirms_through_a_bounded_number_of_peers() {
    const MEMBERS: usize = 150;
    for_seeds(0..1, |world| async move {
        let hosts = world.hosts(MEMBERS, |host| async move {
            let (builder, peers) = (host.adapt(Cluster::builder(host.name())), Arc::default());
            let transport = Recording(host.transport(7946)?, Arc::clone(&peers));
            anyhow::Ok((builder.seeds(["host-0"]).start_on(transport)?, peers))
        });
        let leaver = &hosts[0];
        world.sleep(20 * SECOND).await;
        assert_eq!(leaver.output().0.select(&Target::all()).len(), MEMBERS);
        leaver.output().1.lock().unwrap().clear();
        hosts[77].pause().await;
        let report = leaver.run(async |it| it.0.shutdown(2 * SECOND).await).await;
        assert_eq!(report.unfinished, [Unfinished::Draining { members: vec!["host-77".into()] }]);
        let peers = leaver.output().1.lock().unwrap().len();
        assert!(peers <= 80, "it has contacted {peers} members");
    });
}

#[test]
fn a_large_cluster_with_udp_confirms_across_broken_links_without_a_broadcast() {
    for_seeds(0..2, |world| async move {
        let hosts = world.hosts(80, |host| async move {
            let builder = host.adapt(Cluster::builder(host.name())).seeds(["host-0"]);
            anyhow::Ok(builder.start_on(host.transport(7946)?)?)
        });
        let (leaver, others) = hosts.split_last().unwrap();
        world.sleep(20 * SECOND).await;
        for host in others.iter().step_by(8) {
            world.cut(leaver, host).await;
        }
        let nodes = Vec::from_iter(others.iter().map(|it| Cluster::clone(&it.output())));
        let report = leaver.run(async move |it: &Cluster| {
            let drains = |node: &Cluster| node.member(it.name()).unwrap().is_leaving();
            it.shutdown(LIMIT).finish(async { assert!(nodes.iter().all(drains)) }).await
        });
        assert_eq!(report.await.unfinished, []);
        for host in others {
            let stats = host.run(async |it| it.stats().await).await;
            assert_eq!(stats.get("broadcasts_received"), Some(0));
        }
    });
}

/// Stands for a transport without UDP, and records the destinations, each of which costs a connection.
struct Recording(AnyTransport, Arc<Mutex<BTreeSet<SocketAddr>>>);

impl Transport for Recording {
    type Stream = <AnyTransport as Transport>::Stream;

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    fn has_connections(&self) -> bool {
        true
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        self.1.lock().unwrap().insert(to);
        self.0.try_send_to(packet, to)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_recv_from(buffer)
    }

    async fn readable(&self) -> io::Result<()> {
        self.0.readable().await
    }

    async fn accept(&self) -> io::Result<(Self::Stream, SocketAddr)> {
        self.0.accept().await
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Self::Stream> {
        self.1.lock().unwrap().insert(to);
        self.0.dial(to).await
    }
}
