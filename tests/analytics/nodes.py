"""A store, a server on it, and the commands that work on either."""

import json
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from processes import BINARY, OPENER, OPERATOR_KEY, WITH_KEYS, Server
from pyarrow.fs import FileSelector, LocalFileSystem

KEY, SECRET, REGION = "analytics-key", "analytics-secret", "us-east-1"
TABLES = "/iceberg/v1/namespaces/default/tables"
NO_HISTORY = ("--set=retention.history=0s", "--set=flush.keep_blocks=0")


class Store:
    """A directory, or a prefix in MinIO at `address`."""

    def __init__(self, path, address=None, files=None):
        self.path, self.address, self.files = str(path), address, files or LocalFileSystem()
        self.settings, self.properties = {"ELACSYM_STORAGE__URL": self.path}, {}
        if address:
            self.settings = {
                "ELACSYM_STORAGE__URL": f"s3://{path}",
                "ELACSYM_STORAGE__ENDPOINT": f"http://{address}",
                "ELACSYM_STORAGE__REGION": REGION,
                "ELACSYM_STORAGE__ACCESS_KEY_ID": KEY,
                "ELACSYM_STORAGE__SECRET_ACCESS_KEY": SECRET,
                "ELACSYM_STORAGE__ALLOW_HTTP": "true",
                "ELACSYM_STORAGE__INSTANCE_METADATA": "false",
            }
            self.properties = {
                "s3.endpoint": f"http://{address}",
                "s3.region": REGION,
                "s3.access-key-id": KEY,
                "s3.secret-access-key": SECRET,
            }

    def sizes(self, part=""):
        """Returns the size of each object whose path contains `part`."""
        entries = self.files.get_file_info(FileSelector(self.path, recursive=True))
        return {entry.path: entry.size for entry in entries if entry.is_file and part in entry.path}

    def copy_from(self, folder):
        for file in filter(Path.is_file, folder.rglob("*")):
            path = f"{self.path}/{file.relative_to(folder)}"
            if not self.address:
                Path(path).parent.mkdir(parents=True, exist_ok=True)
            with self.files.open_output_stream(path, compression=None) as target:
                target.write(file.read_bytes())

    def read(self, path):
        with self.files.open_input_file(path) as file:
            return file.read()


class Node(Server):
    def __init__(self, processes, store, *flags):
        settings = [WITH_KEYS, "--set=compaction.enabled=false", "--set=gc.enabled=false"]
        command = [BINARY, "serve", "--listen=127.0.0.1:0", *settings, *flags]
        super().__init__(processes.start(command, store.settings), OPERATOR_KEY)
        self.store, self.folder, self.settings = store, processes.folder, flags

    def call(self, method, path, body=None, status=200, headers=None):
        """Returns the JSON of a response, and keeps its headers and text in `last_response`."""
        headers = {"authorization": f"Bearer {self.key}", "content-type": "application/json"} | (headers or {})
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        try:
            answer = OPENER.open(urllib.request.Request(self.url + path, data, headers, method=method), timeout=900)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            text = answer.read().decode()
        self.last_response = f"{answer.headers}{text}"
        assert answer.status == status, f"{method} {path}: {text}"
        return json.loads(text or "null")

    def send(self, name, **body):
        return self.post(f"/v2/namespaces/{name}", body)

    def run(self, name, operation, /, **body):
        return self.post(f"/v1/namespaces/{name}/{operation}", body)

    def command(self, *arguments, status=0, direct=False):
        """Runs the command against this server or, with `direct`, on its store."""
        target = self.store.settings if direct else {"ELACSYM_URL": self.url, "ELACSYM_API_KEY": self.key}
        flags = ["--storage-url", target["ELACSYM_STORAGE__URL"]] if direct else []
        done = subprocess.run(
            [BINARY, *arguments, *flags], env=target, cwd=self.folder, capture_output=True, text=True, timeout=300
        )
        assert done.returncode == status, done.stdout + done.stderr
        return done

    def export(self, name):
        return [json.loads(line) for line in self.command("export", name).stdout.split("\n") if line]

    def location(self, name, *flags, **options):
        return self.command("export", name, "--format=iceberg", *flags, **options).stdout.removesuffix("\n")

    def types(self, name):
        schema = self.call("GET", f"/v1/namespaces/{name}/schema")
        return {attribute: options["type"] for attribute, options in schema.items()}
