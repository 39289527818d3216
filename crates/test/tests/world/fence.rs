//! A leader that writes without its fence, and the test that finds it out.

use std::cell::RefCell;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use mingle::Builder;
use mingle_council::Council;
use mingle_test::World;
use tokio::time::sleep;

/// `MINGLE_SEED=0..1000` runs more.
const SEEDS: u64 = 3;

/// Stands in for the database that all hosts use.
#[derive(Default)]
struct Database {
    invoices: Vec<u64>,
    highest_fence: u64,
}

impl Database {
    fn insert(&mut self, number: u64) {
        assert!(!self.invoices.contains(&number), "invoice {number} exists twice");
        self.invoices.push(number);
    }

    /// Refuses a fence below the highest that it has seen.
    fn admits(&mut self, fence: u64) -> bool {
        self.highest_fence = self.highest_fence.max(fence);
        fence == self.highest_fence
    }
}

/// Lets the leader give each invoice the next number.
async fn billing(
    builder: Builder,
    database: Rc<RefCell<Database>>,
    uses_fence: bool,
) -> Result<(), Box<dyn Error>> {
    let node = builder.state("/var/lib/billing").start().await?;
    let council = Council::join(&node).await?;
    // In production, an operator founds the council once. Here, no host ever loses its disk.
    while node.name() == "host-0" && council.local().voters.is_empty() {
        sleep(Duration::from_secs(1)).await;
        let _ = council.create(["host-0", "host-1", "host-2"]).await;
    }
    loop {
        sleep(Duration::from_secs(1)).await;
        let campaign = council.election("billing").campaign();
        let Ok(lead) = campaign.ttl(Duration::from_secs(3)).await else { continue };
        let is_admitted = || !uses_fence || database.borrow_mut().admits(lead.fence());
        while lead.is_held() && is_admitted() {
            let number = database.borrow().invoices.last().map_or(1, |last| last + 1);
            sleep(Duration::from_millis(500)).await; // prepares the invoice
            if is_admitted() {
                database.borrow_mut().insert(number);
            }
        }
    }
}

async fn numbers_are_unique(world: World, uses_fence: bool) {
    let database = Rc::new(RefCell::new(Database::default()));
    let shared = Rc::clone(&database);
    world.hosts(3, move |host| billing(host.builder(), Rc::clone(&shared), uses_fence));
    world.until("the first invoice", || !database.borrow().invoices.is_empty()).await;

    world.chaos(Duration::from_secs(120)).await;

    let count = database.borrow().invoices.len();
    world.until("billing goes on", || database.borrow().invoices.len() > count).await;
}

#[test]
#[should_panic(expected = "exists twice")]
fn a_leader_without_its_fence_writes_an_invoice_twice() {
    mingle_test::for_seeds(0..200, |world| numbers_are_unique(world, false));
}

#[test]
fn a_leader_with_its_fence_does_not() {
    mingle_test::for_seeds(0..SEEDS, |world| numbers_are_unique(world, true));
}
