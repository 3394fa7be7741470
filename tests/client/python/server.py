"""The server of the other suites, with an official client."""

import sys
import tempfile
from pathlib import Path

import turbopuffer

sys.path.insert(0, str(Path(__file__).parents[2] / "deployment"))
import processes


class Server(processes.Server):
    def __init__(self, folder, **settings):
        """Starts a server over `folder`; `settings` are environment variables of Elacsym's own."""
        self.home = tempfile.TemporaryDirectory()
        command = [processes.BINARY, "serve", "--storage-url", folder.as_uri(), "--listen", "127.0.0.1:0"]
        super().__init__(processes.Processes(Path(self.home.name)).start(command, settings))

    def client(self, **options):
        settings = {"api_key": "any-key", "base_url": self.url, "max_retries": 0, "timeout": 60.0}
        return turbopuffer.Turbopuffer(**{**settings, **options})
