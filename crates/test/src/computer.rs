//! A host with its process, whatever the type of its program is.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use mingle::sync::lock;

use crate::disk::{Condition, Crash};
use crate::kernel::{Hardware, Kernel};
use crate::machine::Machine;
use crate::process::Process;
use crate::shared::{Millis, Shared, millis};

pub(crate) type Program = Box<dyn Fn(Machine) -> Pin<Box<dyn Future<Output = ()>>>>;

pub(crate) struct Computer {
    pub(crate) hardware: Arc<Hardware>,
    program: Program,
    running: RefCell<Option<(Rc<Process>, Kernel)>>,
    is_paused: Cell<bool>,
    /// Killed processes. The world drops them between steps, because a runtime cannot end inside another.
    ended: RefCell<Vec<Rc<Process>>>,
    /// The places in the test that wait for this host.
    pub(crate) callers: RefCell<Vec<&'static std::panic::Location<'static>>>,
}

impl Computer {
    pub(crate) fn new(hardware: Hardware, program: Program) -> Self {
        Self {
            hardware: Arc::new(hardware),
            program,
            running: RefCell::default(),
            is_paused: Cell::new(false),
            ended: RefCell::default(),
            callers: RefCell::default(),
        }
    }

    fn world(&self) -> &Arc<Shared> {
        &self.hardware.world
    }

    pub(crate) fn process(&self) -> Option<Rc<Process>> {
        self.running.borrow().as_ref().map(|(process, _)| Rc::clone(process))
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused.get()
    }

    /// Returns the time of the next step; `None` if the host does not run.
    pub(crate) fn due(&self) -> Option<Millis> {
        let running = self.running.borrow();
        running.as_ref().filter(|_| !self.is_paused()).map(|(process, _)| process.due())
    }

    /// Drops the killed processes, and lets the present one run if it is due.
    pub(crate) fn step(&self) {
        drop(self.ended.take());
        if self.due().is_some_and(|due| due <= self.world().now())
            && let Some(process) = self.process()
        {
            let latest = self.world().network().next_look(Some(self.hardware.ip()));
            process.step(latest);
        }
    }

    /// Starts the program, and first the machine if it is off.
    pub(crate) fn boot(&self) {
        self.world().network().power_on(self.hardware.ip());
        let kernel = Kernel::new(&self.hardware);
        let process = Process::new(self.world(), Arc::new(kernel.clone()));
        process.spawn((self.program)(Machine(kernel.clone())));
        self.running.replace(Some((Rc::new(process), kernel)));
    }

    pub(crate) fn restart(&self) {
        if self.process().is_some() {
            self.kill();
        }
        self.note_action("starts");
        self.boot();
    }

    pub(crate) fn kill(&self) {
        self.note_fault("kill", "is killed");
        self.end(Crash::Process);
    }

    pub(crate) fn power_cut(&self) {
        self.note_fault("power cut", "loses power");
        self.world().network().power_off(self.hardware.ip());
        self.end(Crash::Power);
    }

    /// Ends the process without a line in the timeline.
    pub(crate) fn end(&self, crash: Crash) {
        if let Some((process, kernel)) = self.running.take() {
            kernel.end();
            self.ended.borrow_mut().push(process);
        }
        lock(&self.hardware.shown).clear();
        lock(&self.hardware.resumed).clear();
        self.is_paused.set(false);
        self.world().network().close_sockets(self.hardware.ip());
        self.hardware.drive().crash(crash);
    }

    pub(crate) fn pause(&self) {
        self.note_fault("pause", "is paused");
        self.is_paused.set(self.process().is_some());
    }

    pub(crate) fn resume(&self) {
        self.note_action("resumes");
        self.is_paused.set(false);
    }

    pub(crate) fn unplug(&self) {
        self.note_fault("interface down", "has its interface down");
        self.world().network().links.unplugged.insert(self.hardware.ip());
    }

    pub(crate) fn plug_in(&self) {
        self.note_action("has its interface up");
        self.world().network().links.unplugged.remove(&self.hardware.ip());
    }

    pub(crate) fn set_clock(&self, time: SystemTime) {
        match time.duration_since(self.world().wall_clock()) {
            Ok(Duration::ZERO) => self.note_action("has the right time"),
            Ok(ahead) => self.note_fault("clock", &format!("has its clock {ahead:?} ahead")),
            Err(behind) => {
                self.note_fault("clock", &format!("has its clock {:?} behind", behind.duration()));
            }
        }
        self.hardware.set_wall_clock(time);
    }

    pub(crate) fn set_disk(&self, condition: Condition) {
        match condition {
            Condition::Healthy => self.note_action("has a healthy disk"),
            Condition::Full => self.note_fault("full disk", "has a full disk"),
            Condition::Failing => self.note_fault("failing disk", "has a failing disk"),
            Condition::Slow(time) => {
                self.note_fault("slow disk", &format!("needs {} ms for each sync", millis(time)));
            }
        }
        self.hardware.drive().condition = condition;
    }

    pub(crate) fn note_fault(&self, kind: &'static str, text: &str) {
        self.world().note_fault(kind, &format!("{} {text}", self.hardware.name()));
    }

    pub(crate) fn note_action(&self, text: &str) {
        self.world().note_action(&format!("{} {text}", self.hardware.name()));
    }
}
