//! Joins a cluster with foca and prints its changes: `minimal ADDRESS [SEED]`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use foca::{AccumulatingRuntime, Config, Foca, PostcardCodec};
use tokio::time::{Instant, sleep_until};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let address: SocketAddr = arguments.next().ok_or("no address")?.parse()?;
    let socket = tokio::net::UdpSocket::bind(address).await?;
    let random: rand::rngs::SmallRng = rand::make_rng();
    let mut node = Foca::new(address, Config::simple(), random, PostcardCodec);
    let (mut outputs, mut timers) = (AccumulatingRuntime::new(), BTreeMap::new());
    for seed in arguments {
        node.announce(seed.parse()?, &mut outputs)?;
    }
    println!("started");
    let (mut buffer, mut serial) = ([0; 1500], 0_u64);
    loop {
        while let Some((to, bytes)) = outputs.to_send() {
            socket.send_to(&bytes, to).await?;
        }
        while let Some((delay, timer)) = outputs.to_schedule() {
            serial += 1;
            timers.insert((Instant::now() + delay, serial), timer);
        }
        while let Some(change) = outputs.to_notify() {
            println!("{change:?}");
        }
        let next = timers.first_key_value().map(|((at, _), _)| *at);
        tokio::select! {
            length = socket.recv(&mut buffer) => {
                // An invalid packet is its sender's fault.
                let _ = node.handle_data(&buffer[..length?], &mut outputs);
            }
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                node.handle_timer(timers.pop_first().ok_or("no timer")?.1, &mut outputs)?;
            }
        }
    }
}
