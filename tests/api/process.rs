//! The server as a child process.

use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};

/// A server that is killed with its test.
pub(crate) struct ServerProcess {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl ServerProcess {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        let mut child = command
            .stdout(Stdio::piped())
            .spawn()
            .expect("the server starts");
        let output = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        Self { child, output }
    }

    /// Waits for the next line of output that has this prefix, and returns the rest of the line.
    pub(crate) fn announced(&mut self, prefix: &str) -> String {
        let mut lines = self.output.by_ref().map_while(Result::ok);
        let rest = lines.find_map(|line| line.strip_prefix(prefix).map(str::to_owned));
        rest.unwrap_or_else(|| panic!("the server has ended without printing `{prefix}`"))
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // The server may have aborted already.
        let _ = (self.child.kill(), self.child.wait());
    }
}
