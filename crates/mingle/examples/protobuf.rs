//! Requests and messages in Protocol Buffers, with a codec for the types of the crate prost.
//!
//! `cargo run -p mingle --example protobuf`

use std::io;
use std::time::Duration;

use bytes::Bytes;
use mingle::messaging::{CodecMessage, CodecRequest, Compression, CustomCodec, Lz4};
use mingle::{Cluster, Item, Target};

struct Protobuf;

impl<T: prost::Message + Default> CustomCodec<T> for Protobuf {
    const NAME: &'static str = "protobuf";

    fn encode(value: &T) -> io::Result<Vec<u8>> {
        Ok(value.encode_to_vec())
    }

    fn decode(bytes: Bytes) -> io::Result<T> {
        T::decode(bytes).map_err(io::Error::other)
    }
}

// A real program would generate these types from a `.proto` file with prost-build.
#[derive(prost::Message)]
struct PriceOf {
    #[prost(string, tag = "1")]
    item: String,
}

#[derive(prost::Message)]
struct Price {
    #[prost(string, tag = "1")]
    item: String,
    #[prost(uint64, tag = "2")]
    cents: u64,
}

impl CodecRequest for PriceOf {
    const NAME: &'static str = "price-of";
    type Response = Price;
    type Codec = Protobuf;
}

impl CodecMessage for Price {
    const NAME: &'static str = "price";
    type Codec = Protobuf;
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let shop = Cluster::builder("shop")
        .bind("127.0.0.1:0")
        .message_compression(Compression::with(Lz4).min_size(256))
        .start()
        .await?;
    let mut requests = shop.requests::<PriceOf>();
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            request.respond(&Price { item: request.item.clone(), cents: 30 }).ok();
        }
    });
    let offer = Price { item: "pear".to_owned(), cents: 25 };
    let _ = shop.publish(Target::others(), &offer).keep(Duration::from_secs(60)).await?;

    let client = Cluster::builder("client").bind("127.0.0.1:0").start().await?;
    let report = client.join([shop.local_addr()]).await;
    anyhow::ensure!(report.succeeded(), "can't join: {report}");
    let price = client.request("shop", &PriceOf { item: "apple".to_owned() }).await?;
    println!("{}: {} cents", price.item, price.cents);

    let mut offers = client.subscribe::<Price>();
    match offers.next_checked().await {
        Some(Ok(Item::Item(offer))) => println!("{}: {} cents", offer.item, offer.cents),
        Some(Ok(Item::Gap { missed })) => println!("{missed} offers were missed"),
        Some(Err(error)) => println!("{error}"),
        None => println!("the node has stopped"),
    }
    Ok(())
}
