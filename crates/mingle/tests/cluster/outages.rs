//! Streams that stay silent after the network is back, as they do during TCP's backoff.

use std::time::Duration;

use mingle::{CallError, NotSent, Request};
use serde::{Deserialize, Serialize};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::common::{loopback, patient, soon};

#[derive(Serialize, Deserialize)]
struct Hello;

impl Request for Hello {
    const NAME: &'static str = "hello";
    type Response = ();
}

#[tokio::test]
async fn new_requests_pass_a_stalled_session_whose_own_requests_still_end() {
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let a = loopback("a").config(patient()).start().await.unwrap();
    let b = loopback("b")
        .config(patient())
        .advertise(proxy.local_addr().unwrap())
        .start()
        .await
        .unwrap();
    // Each change stalls the streams that are open, or lets them go on.
    let (switch, to) = (watch::Sender::new(()), b.local_addr());
    let switches = switch.clone();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = proxy.accept().await {
            let mut switch = switches.subscribe();
            tokio::spawn(async move {
                let mut far = TcpStream::connect(to).await?;
                loop {
                    tokio::select! {
                        biased;
                        _ = switch.changed() => drop(switch.changed().await),
                        ended = copy_bidirectional(&mut near, &mut far) => return ended,
                    }
                }
            });
        }
    });
    assert!(a.join([to]).await.succeeded());
    let arrives = |seconds| {
        let call = a.request("b", &Hello).within(Duration::from_secs(seconds));
        async {
            matches!(call.await, Err(CallError::NotSent { why: NotSent::NoSubscriber { .. }, .. }))
        }
    };
    assert!(arrives(60).await);
    switch.send_replace(());
    let stuck = tokio::spawn(arrives(600));
    soon(async { while !arrives(1).await {} }).await;
    assert!(!stuck.is_finished());
    switch.send_replace(());
    assert!(soon(stuck).await.unwrap());
}
