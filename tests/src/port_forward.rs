//! A `kubectl port-forward` that outlives its pod.
//!
//! kubectl chooses a pod once, and exits at the first connection that the pod does not accept. A thread then starts it again on the
//! same port. Meanwhile the port refuses connections, so clients know that they have sent nothing.

use std::io::{self, BufRead as _, BufReader, PipeReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};

/// Limits the processor time that kubectl's starts take while a pod is down.
const RESTART_PAUSE: Duration = Duration::from_millis(300);
const LISTENING: &str = "Forwarding from 127.0.0.1:";
/// kubectl prints this when its tunnel is dead, and keeps running.
const DEAD_TUNNEL: &str = "error creating";

/// Dropping it kills kubectl, which ends the thread.
pub struct PortForward(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    kubectl: Option<Child>,
    has_listened: bool,
    is_dropped: bool,
    last_line: String,
}

impl PortForward {
    /// Runs `kubectl`, a command with a fixed local port, and waits until it listens.
    ///
    /// # Errors
    /// kubectl's last line, after `limit`.
    pub fn start(mut kubectl: Command, limit: Duration) -> Result<Self> {
        let shown = format!("{kubectl:?}");
        let forward = Self(Arc::default());
        let shared = Arc::clone(&forward.0);
        std::thread::spawn(move || shared.supervise(&mut kubectl));
        let (state, _) = (forward.0.changed)
            .wait_timeout_while(forward.0.state(), limit, |state| !state.has_listened)
            .unwrap_or_else(PoisonError::into_inner);
        ensure!(state.has_listened, "{shown} does not listen: {}", state.last_line);
        drop(state);
        Ok(forward)
    }
}

impl Drop for PortForward {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.is_dropped = true;
        state.kill();
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn supervise(&self, kubectl: &mut Command) {
        loop {
            match self.spawn(kubectl) {
                Ok(Some(output)) => self.watch(output),
                Ok(None) => return,
                Err(error) => self.state().last_line = error.to_string(),
            }
            self.state().kill();
            std::thread::sleep(RESTART_PAUSE);
        }
    }

    /// Returns both output streams in one pipe, or `None` once the forward is dropped.
    fn spawn(&self, kubectl: &mut Command) -> io::Result<Option<PipeReader>> {
        let mut state = self.state();
        if state.is_dropped {
            return Ok(None);
        }
        let (reader, writer) = io::pipe()?;
        let child = kubectl.stdout(writer.try_clone()?).stderr(writer).spawn();
        // The command must release its writers, or the reader never sees the end.
        kubectl.stdout(Stdio::null()).stderr(Stdio::null());
        state.kubectl = Some(child?);
        Ok(Some(reader))
    }

    /// Returns when kubectl no longer forwards.
    fn watch(&self, output: PipeReader) {
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        for line in lines.take_while(|line| !line.contains(DEAD_TUNNEL)) {
            let mut state = self.state();
            state.has_listened |= line.starts_with(LISTENING);
            state.last_line = line;
            self.changed.notify_all();
        }
    }
}

impl State {
    fn kill(&mut self) {
        if let Some(mut kubectl) = self.kubectl.take() {
            kubectl.kill().and_then(|()| kubectl.wait()).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;
    use stator_launcher::free_port;

    /// The pod is pending at the first start. Each later start answers one connection with its number. Then the second start
    /// exits, the third hangs, and the fourth keeps listening.
    const KUBECTL: &str = "
import socket, sys, time
with open(sys.argv[2], 'a') as starts:
    starts.write('x')
    start = starts.tell()
if start == 1:
    sys.exit('error: unable to forward port because pod is not running')
listener = socket.create_server(('127.0.0.1', int(sys.argv[1])))
print(f'Forwarding from 127.0.0.1:{sys.argv[1]} -> 8000', flush=True)
with listener.accept()[0] as client:
    client.sendall(b'%d' % start)
if start == 2:
    sys.exit('error: lost connection to pod')
if start == 3:
    print('error creating error stream for port: Timeout occurred', file=sys.stderr)
time.sleep(120)
";

    fn answer(port: u16) -> Option<String> {
        let stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let answer = io::read_to_string(stream);
        assert!(!answer.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock));
        answer.ok()
    }

    #[test]
    fn the_port_serves_again_after_kubectl_exits_or_hangs_until_the_drop() {
        let (port, starts) = (free_port(), tempfile::NamedTempFile::new().unwrap());
        let mut kubectl = Command::new("python3");
        kubectl.args(["-c", KUBECTL, &port.to_string()]).arg(starts.path());
        let forward = PortForward::start(kubectl, Duration::from_secs(60)).unwrap();
        assert_eq!(answer(port).as_deref(), Some("2"));
        for start in ["3", "4"] {
            let next = (0..600).find_map(|_| {
                std::thread::sleep(Duration::from_millis(50));
                answer(port)
            });
            assert_eq!(next.as_deref(), Some(start));
        }
        let shared = Arc::downgrade(&forward.0);
        drop(forward);
        assert!(TcpStream::connect(("127.0.0.1", port)).is_err());
        let has_thread_ended = (0..600).any(|_| {
            std::thread::sleep(Duration::from_millis(50));
            shared.strong_count() == 0
        });
        assert!(has_thread_ended);
    }

    #[test]
    fn a_forward_that_never_listens_quotes_kubectl() {
        let mut kubectl = Command::new("sh");
        kubectl.args(["-c", "echo pod not found >&2"]);
        let error = PortForward::start(kubectl, Duration::from_secs(3)).err().unwrap();
        assert!(error.to_string().ends_with("does not listen: pod not found"), "{error}");
    }
}
