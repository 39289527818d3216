//! Members rotate the keys, several at once, and are paused or killed at any point.

use std::collections::BTreeMap;

use mingle_serf::{KeyRequest, Rotation, Step};
use mingle_wire::{Key, Keyring};

use crate::base::agenda::Agenda;
use crate::base::rng::Rng;
use crate::swarm::{Trouble, trouble};

/// The least and the most milliseconds for a message, and for one of a member that is paused.
const DELAY: (u64, u64) = (10, 20);
const PAUSE: (u64, u64) = (20, 400);
const ROTATIONS: u8 = 8;

enum Happening {
    Begin,
    Request(usize, KeyRequest),
    /// The keys of a member after a request, or `None` if it has refused that.
    Answer(Option<Vec<Key>>),
}

struct Running {
    steps: Rotation,
    is_listing: bool,
    answers: Vec<Vec<Key>>,
}

pub(super) struct KeyWorld {
    rng: Rng,
    now: u64,
    rings: Vec<Keyring>,
    /// The happenings, each with the number of its rotation.
    queue: Agenda<u64, (u8, Happening)>,
    running: BTreeMap<u8, Running>,
    pub(super) begun: u8,
}

fn key(number: u8) -> Key {
    Key::from_bytes(&[number; 32]).expect("the length is valid")
}

impl KeyWorld {
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let rings = vec![Keyring::new(vec![key(0)]); 2 + rng.index(6)];
        Self { rng, now: 0, rings, queue: Agenda::default(), running: BTreeMap::new(), begun: 0 }
    }

    pub(super) fn run(&mut self, story: &mut Vec<String>) -> Result<(), Trouble> {
        for rotation in 1..ROTATIONS {
            let after = self.rng.below(1500);
            self.plan(after, rotation, Happening::Begin);
        }
        self.play(true, story)?;
        self.plan(0, ROTATIONS, Happening::Begin);
        self.play(false, story)?;
        match self.rings.iter().position(|ring| !ring.iter().eq([&key(ROTATIONS)])) {
            Some(member) => trouble(
                "rotation",
                format!("n{member} has other keys than that of an undisturbed rotation"),
            ),
            None => Ok(()),
        }
    }

    fn play(&mut self, has_kills: bool, story: &mut Vec<String>) -> Result<(), Trouble> {
        while let Some((at, (rotation, happening))) = self.queue.pop() {
            self.now = at;
            match happening {
                Happening::Begin => {
                    self.begun += 1;
                    let steps = Rotation::new(key(rotation));
                    self.running
                        .insert(rotation, Running { steps, is_listing: true, answers: Vec::new() });
                    self.send(rotation, &KeyRequest::List);
                }
                Happening::Request(..) if has_kills && self.rng.below(60) == 0 => {
                    story.push(format!(
                        "{at} ms: rotation {rotation} loses a request, or is killed"
                    ));
                    self.running.remove(&rotation);
                }
                Happening::Request(member, request) => {
                    story.push(format!(
                        "{at} ms: n{member} gets {request:?} of rotation {rotation}"
                    ));
                    let ring = &mut self.rings[member];
                    let answer = request.apply(ring).ok().map(|()| ring.iter().cloned().collect());
                    self.check()?;
                    let after = self.delay();
                    self.plan(after, rotation, Happening::Answer(answer));
                }
                Happening::Answer(Some(keys)) => self.take(rotation, keys),
                Happening::Answer(None) => self.stop(rotation),
            }
        }
        Ok(())
    }

    fn take(&mut self, rotation: u8, keys: Vec<Key>) {
        let Some(running) = self.running.get_mut(&rotation) else { return };
        running.answers.push(keys);
        if running.answers.len() < self.rings.len() {
            return;
        }
        let rings = std::mem::take(&mut running.answers);
        running.is_listing = !running.is_listing;
        let step = if running.is_listing {
            Step::Send(KeyRequest::List)
        } else {
            running.steps.next(&rings)
        };
        match step {
            Step::Send(request) => self.send(rotation, &request),
            Step::Disturbed => self.stop(rotation),
            Step::Done => {}
        }
    }

    fn stop(&mut self, rotation: u8) {
        if let Some(undo) = self.running.remove(&rotation).and_then(|it| it.steps.undo()) {
            self.send(rotation, &undo);
        }
    }

    fn send(&mut self, rotation: u8, request: &KeyRequest) {
        for member in 0..self.rings.len() {
            let after = self.delay();
            self.plan(after, rotation, Happening::Request(member, request.clone()));
        }
    }

    fn delay(&mut self) -> u64 {
        let (least, most) = if self.rng.below(30) == 0 { PAUSE } else { DELAY };
        self.rng.within(least, most)
    }

    fn plan(&mut self, after: u64, rotation: u8, happening: Happening) {
        self.queue.add(self.now + after, (rotation, happening));
    }

    fn check(&self) -> Result<(), Trouble> {
        for (sender, ring) in self.rings.iter().enumerate() {
            if let Some(deaf) =
                self.rings.iter().position(|it| it.iter().all(|key| Some(key) != ring.primary()))
            {
                return trouble("lockout", format!("n{deaf} cannot read n{sender}"));
            }
        }
        Ok(())
    }
}
