//! Two nodes with real sockets, and a caller without tokio.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use mingle::Cluster;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

/// Only a test that fails waits this long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// A node on a runtime of its own.
pub(crate) struct Node {
    pub(crate) cluster: Cluster,
    pub(crate) runtime: Runtime,
    _state: TempDir,
}

pub(crate) fn node(name: &str) -> Node {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let state = tempfile::tempdir().unwrap();
    let builder = Cluster::builder(name).bind("127.0.0.1:0").state(state.path());
    Node { cluster: runtime.block_on(builder.start()).unwrap(), runtime, _state: state }
}

pub(crate) fn pair() -> (Node, Node) {
    let (a, b) = (node("a"), node("b"));
    assert!(wait(b.cluster.join([a.cluster.local_addr()])).succeeded());
    assert!(wait(a.cluster.join([b.cluster.local_addr()])).succeeded());
    (a, b)
}

/// Returns a runtime that runs its tasks only during `block_on`.
pub(crate) fn program() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Runs a future on this thread, without tokio.
#[track_caller]
pub(crate) fn wait<F: IntoFuture>(future: F) -> F::Output {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (waker, began) = (Arc::new(Unpark(thread::current())).into(), Instant::now());
    let mut future = pin!(future.into_future());
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        thread::park_timeout(PATIENCE);
        assert!(began.elapsed() < PATIENCE, "the call hangs");
    }
}
