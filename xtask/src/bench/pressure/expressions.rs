//! Selections of members by regular expressions that are expensive to compile.

use std::time::{Duration, Instant};
use std::{iter, thread};

use anyhow::{Result, ensure};

use super::Case;
use super::stage::{Reader, Stage};
use crate::agent::loopback::ask;

pub(super) const CASE: Case = Case {
    name: "expressions",
    load: "8 clients ask for members by 1,000 expressions, and by the most that are allowed, for 10 s",
    flags: &[],
    reader: Reader::File,
    press,
};

const CLIENTS: usize = 8;
const TIME: Duration = Duration::from_secs(10);
/// The time in which a selection that is too large must be refused.
const REFUSED_WITHIN: Duration = Duration::from_secs(1);

/// Returns a request with this many expressions, each of which takes about a
/// megabyte when it is compiled.
fn selection(count: usize) -> String {
    let tags: Vec<_> = iter::repeat_n(r"tag=a%3D%5Cw%7B20%7D", count).collect();
    format!("/v1/members?{}", tags.join("&"))
}

fn press(stage: &mut Stage) -> Result<()> {
    let server = stage.place().http();
    let client = || -> Result<()> {
        let begin = Instant::now();
        while begin.elapsed() < TIME {
            let asked = Instant::now();
            let (refused, _) = ask(server, &selection(1000))?;
            let took = asked.elapsed();
            ensure!(refused == 400, "1,000 expressions got status {refused}");
            ensure!(took < REFUSED_WITHIN, "1,000 expressions were refused after {took:?}");
            // This one is close to the limit, so both responses are correct.
            let (answered, _) = ask(server, &selection(4))?;
            ensure!([200, 400].contains(&answered), "4 expressions got status {answered}");
        }
        Ok(())
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(client)).collect();
        clients.into_iter().try_for_each(|client| client.join().expect("it does not panic"))
    })
}
