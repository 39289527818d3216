//! Joins a cluster with mingle and prints its changes: `minimal ADDRESS [SEED]`.

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().ok_or("no address")?;
    let node = mingle::Cluster::builder(&address).bind(&*address).seeds(arguments).start().await?;
    let mut events = node.events();
    println!("started");
    while let Some(event) = events.next().await {
        println!("{event}");
    }
    Ok(())
}
