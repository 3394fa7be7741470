"""`follow` connects where `psql` does and refuses where it refuses, but for the differences that the guide lists."""

import base64
import contextlib
import ctypes
import getpass
import hashlib
import hmac
import itertools
import os
import re
import select
import shutil
import socket
import socketserver
import struct
import subprocess
import threading
import urllib.parse

import psycopg
import pytest
from certificates import Certificates
from login_cases import CASES
from processes import BINARY, ROOT, Processes, eventually
from rig import OWNER, PROGRAMS, Postgres

pytestmark = pytest.mark.quick

GUIDE = " ".join((ROOT / "docs/reference/postgres.md").read_text().split())
TLS_REQUEST = struct.pack("!I", 80877103)
RULES = """
local all all trust
host all scram,odd,marks,bare,iterated 127.0.0.1/32 scram-sha-256
host all md5 127.0.0.1/32 md5
host all clear 127.0.0.1/32 password
hostssl all certified 127.0.0.1/32 cert
hostssl all encrypted 127.0.0.1/32 trust
hostnossl all plain 127.0.0.1/32 trust
host all certified,encrypted,plain 127.0.0.1/32 reject
host all all 127.0.0.1/32 trust
"""


def scram_secret(password, n_iterations):
    """The stored form of a password. Before version 16, PostgreSQL makes none with other iterations than its own."""
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac("sha256", password, salt, n_iterations)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    parts = [
        base64.b64encode(part).decode() for part in (salt, stored_key, hmac.digest(salted, b"Server Key", "sha256"))
    ]
    return f"SCRAM-SHA-256${n_iterations}:{parts[0]}${parts[1]}:{parts[2]}"


def create_roles(postgres):
    passwords = {
        "scram": "s3cret",
        "clear": "s3cret",
        "odd": "s3cret/@%: \\'",
        "marks": "s3cret?#",
        "bare": "s3cret@%",
        "md5": "md5" + hashlib.md5(b"s3cretmd5").hexdigest(),
        "iterated": scram_secret(b"s3cret", 600_000),
    }
    statements = [f"create role {name} login password $x${password}$x$" for name, password in passwords.items()]
    # The last is the user of the system, which `psql` takes by default.
    for name in {"certified", "encrypted", "plain", "reader", getpass.getuser()} - {"app"}:
        statements.append(f'create role "{name}" login')
    postgres.sql("; ".join([*statements, "alter role reader set default_transaction_read_only = on"]))
    postgres.sql("create database shop")


def read_packet(client):
    (length,) = struct.unpack("!I", client.recv(4, socket.MSG_WAITALL))
    return client.recv(length - 4, socket.MSG_WAITALL)


def pool(client, port, refuses_settings):
    """Acts as a pooler without TLS, which refuses the settings of a login as PgBouncer does, or else drops them."""
    while (packet := read_packet(client)) == TLS_REQUEST:
        client.sendall(b"N")
    words = packet[4:-2].split(b"\0")
    given = dict(zip(words[::2], words[1::2], strict=True))
    known = {
        name: given[name] for name in (b"user", b"database", b"application_name", b"client_encoding") if name in given
    }
    if refuses_settings and known != given:
        error = b"SFATAL\0C08P01\0Munsupported startup parameter\0\0"
        client.sendall(b"E" + struct.pack("!I", len(error) + 4) + error)
        return
    packet = packet[:4] + b"".join(name + b"\0" + value + b"\0" for name, value in known.items()) + b"\0"
    with socket.create_connection(("127.0.0.1", port)) as server:
        server.sendall(struct.pack("!I", len(packet) + 4) + packet)
        while True:
            source = select.select([client, server], [], [])[0][0]
            data = source.recv(65_536)
            if not data:
                return
            assert b"SET " not in data, "a setting would stay in a session of the application"
            (server if source is client else client).sendall(data)


def answer_as_web_server(client):
    read_packet(client)
    client.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")


@contextlib.contextmanager
def mock(handle):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), lambda client, *_: handle(client)) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


class Servers:
    """A primary with TLS and sockets, a standby without TLS, and ports with other things behind them."""

    def __init__(self, stack, folder):
        self.certificates = Certificates(folder / "certificates")
        self.primary = stack.enter_context(Postgres())
        self.standby = stack.enter_context(Postgres())
        self.certificate = None
        sockets = self.primary.folder
        create_roles(self.primary)
        self.version = int(self.primary.sql("show server_version_num")[0][0]) // 10_000
        (self.primary.data / "pg_hba.conf").write_text(RULES)
        self.primary.configure(unix_socket_directories=f"{sockets},@{sockets}", ssl_ca_file=self.install("root.crt"))
        (self.standby.data / "standby.signal").touch()
        for postgres in (self.primary, self.standby):
            postgres.configure(log_connections="on", log_line_prefix="%h ")
            postgres.restart()
        closed = stack.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        port = self.primary.port
        self.places = {
            "port": port,
            "standby": self.standby.port,
            "sockets": sockets,
            "encoded_sockets": urllib.parse.quote(str(sockets), safe=""),
            "closed": closed.getsockname()[1],
            "silent": stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1],
            "web": stack.enter_context(mock(answer_as_web_server)),
            "refusing_pooler": stack.enter_context(mock(lambda client: pool(client, port, refuses_settings=True))),
            "dropping_pooler": stack.enter_context(mock(lambda client: pool(client, port, refuses_settings=False))),
            "certs": self.certificates.folder,
            "owner": OWNER or getpass.getuser(),
        }

    def install(self, name):
        shutil.chown(shutil.copy(self.certificates.folder / name, self.primary.data), OWNER or os.getuid())
        return name

    def show_certificate(self, name):
        if name != self.certificate:
            files = {"ssl_cert_file": self.install(f"{name}.crt"), "ssl_key_file": self.install(f"{name}.key")}
            self.primary.configure(ssl="on", **files)
            self.primary.run("pg_ctl", "reload")
            eventually(lambda: self.primary.sql("show ssl_cert_file") == [(f"{name}.crt",)])
            assert "SSL configuration was not reloaded" not in (self.primary.folder / "log").read_text()
            self.certificate = name

    @contextlib.contextmanager
    def record_logins(self):
        """Fills a list with the logins of the block: those at the standby, and then those at the primary."""
        logs = [postgres.folder / "log" for postgres in (self.standby, self.primary)]
        sizes = [log.stat().st_size for log in logs]
        logins = []
        yield logins
        pattern = rb"(\S+) LOG:  connection authorized: (user=\S+ database=\S+)(?:.*protocol=([\w.]+))?"
        for log, size in zip(logs, sizes, strict=True):
            logins += [(log, *login) for login in re.findall(pattern, log.read_bytes()[size:])]


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield Servers(stack, tmp_path_factory.mktemp("logins"))


def fill_home(home, files, servers):
    for name, text in files.items():
        path = home / name
        path.parent.mkdir(exist_ok=True)
        is_copy = text.endswith((".crt", ".key", ".crl"))
        path.write_text((servers.certificates.folder / text).read_text() if is_copy else text.format(**servers.places))
        path.chmod(0o644 if name == "shared" else 0o600)


def assert_stays_with(servers, text, variables):
    """Stops a case that libpq would lead to a server that the test has not started."""
    try:
        given = psycopg.conninfo.conninfo_to_dict(text)
    except psycopg.ProgrammingError:
        return
    hosts = given.get("hostaddr", variables.get("PGHOSTADDR")) or given.get("host", variables["PGHOST"])
    for host in hosts.split(","):
        assert host.lstrip("@").startswith(("127.0.0.1", "::ffff:127.0.0.1", str(servers.places["sockets"])))
    for port in given.get("port", variables["PGPORT"]).split(","):
        is_refused = port.isalpha() or int(port) > 65_535
        assert is_refused or port in map(str, servers.places.values())


def run_follow(processes, servers, text, variables):
    """Asks for a table that does not exist, which only a session can find out. Returns the outcome and the output."""
    command = [BINARY, "follow", text, "--table=nowhere", f"--url=http://127.0.0.1:{servers.places['closed']}"]
    process = processes.start(command, variables)
    for _ in range(300):
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(0.2)
        output = process.log.read_text()
        if "trying again" in output:
            return "waits", output
        if process.returncode is not None:
            assert process.returncode == 2, output
            return "connects" if "`nowhere` was not found" in output else "ends", output
    pytest.fail(f"no outcome within a minute: {output}")


def describe(case):
    certificate = [] if case.certificate == "server" else [f"certificate={case.certificate}"]
    return " ".join([case.text, *case.variables, *case.home, *certificate])


@pytest.mark.parametrize("case", CASES, ids=describe)
def test_follow_and_psql_agree(servers, tmp_path, case):
    servers.show_certificate(case.certificate)
    fill_home(tmp_path, case.home, servers)
    text = case.text.format(**servers.places)
    # Neither program may fall back on a server or a file of the machine.
    variables = {"PGHOST": "127.0.0.1", "PGPORT": "{port}", "SSL_CERT_FILE": "{certs}/stranger.crt"} | case.variables
    variables = {name: value.format(**servers.places) for name, value in variables.items()}
    variables |= dict.fromkeys(["PGSYSCONFDIR", "SSL_CERT_DIR"], str(tmp_path))
    variables |= dict.fromkeys(["KRB5_CONFIG", "KRB5CCNAME"], str(tmp_path / "none"))
    assert_stays_with(servers, text, variables)
    with Processes(tmp_path) as processes:
        with servers.record_logins() as own_logins:
            outcome, output = run_follow(processes, servers, text, variables)
        with servers.record_logins() as psql_logins:
            psql = processes.start([PROGRAMS / "psql", "-Xw", "-c", "select", "-d", text], variables)
            psql_connects = psql.wait(60) == 0
    assert "s3cret" not in output
    if servers.version < case.server_since:
        assert outcome != "connects"
        assert not psql_connects
        return
    assert outcome == case.follow, output
    assert case.reason in output
    if servers.version >= case.since:
        assert psql_connects == case.psql_connects, psql.log.read_text()
        if psql_connects and outcome == "connects":
            assert own_logins[-1] == psql_logins[-1]


@pytest.mark.parametrize("sends_name", [True, False])
def test_name_of_the_server_is_sent_unless_sslsni_forbids_it(servers, tmp_path, sends_name):
    greetings = []

    def read_greeting(client):
        read_packet(client)
        client.sendall(b"S")
        (length,) = struct.unpack("!3xH", client.recv(5, socket.MSG_WAITALL))
        greetings.append(client.recv(length, socket.MSG_WAITALL))

    with mock(read_greeting) as port, Processes(tmp_path) as processes:
        text = f"user=app host=db.test hostaddr=127.0.0.1 port={port} sslmode=require sslsni={sends_name:d}"
        run_follow(processes, servers, text, {})
    assert {b"db.test" in greeting for greeting in greetings} == {sends_name}


def test_guide_lists_each_difference():
    assert {case.listed_as for case in CASES if case.listed_as not in GUIDE} == set()


def test_cases_cover_every_parameter_and_variable_of_libpq():
    class Option(ctypes.Structure):
        texts = ["keyword", "variable", "compiled", "value", "label", "display"]
        _fields_ = [*((name, ctypes.c_char_p) for name in texts), ("size", ctypes.c_int)]

    folder = subprocess.check_output([PROGRAMS / "pg_config", "--libdir"], text=True).strip()
    library = ctypes.CDLL(f"{folder}/libpq.so.5")
    library.PQconninfoParse.restype = ctypes.POINTER(Option)
    options = list(itertools.takewhile(lambda option: option.keyword, library.PQconninfoParse(b"", None)))
    names = {name.decode() for option in options for name in (option.keyword, option.variable) if name}
    assert {"sslmode", "PGSSLMODE"} <= names
    covered = {name for case in CASES for name in [*re.findall(r"(\w+)=", case.text), *case.variables]}
    assert names - covered == set()
