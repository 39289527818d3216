//! A program without the features `dns` and `regex`. `full.rs` starts it with the address of its node.

use mingle::messaging::Selection;
use mingle::{Cluster, Item};
use mingle_store::Store;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let refusal = Selection::new([("name", "lean")]).unwrap_err().to_string();
    assert!(refusal.contains("`regex`"), "{refusal}");
    Selection::new([("state", "alive")])?;

    let node = Cluster::builder("lean").bind("127.0.0.1:0").start().await?;
    let report = node.join(["srv+_mingle._tcp.example.invalid"]).await.to_string();
    assert!(report.contains("`dns`"), "{report}");
    let (store, mut news) = (Store::open(&node, "test").await?, node.raw("news").subscribe());
    let report = node.join(std::env::args().skip(1)).await;
    assert!(report.succeeded(), "{report}");

    for _ in ["lean", "other"] {
        let error = news.next_checked().await.unwrap().unwrap_err().to_string();
        assert!(error.contains("`regex`"), "{error}");
    }
    let Some(Item::Item(message)) = news.next().await else { panic!("the last message is lost") };
    assert_eq!(&message.0[..], b"all");
    store.put("from", "lean").held_by(2).await?;
    node.leave().await?;
    Ok(())
}
