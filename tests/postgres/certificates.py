"""Certificates of every kind that a database may show, made by `openssl`."""

import subprocess

CONFIGURATION = """
[req]
distinguished_name = anything
[ca]
default_ca = own
[own]
database = index
serial = serial
new_certs_dir = .
unique_subject = no
policy = anything
default_md = default
[anything]
commonName = optional
"""
NAME = "subjectAltName = DNS:db.test"
AUTHORITY = "basicConstraints = critical, CA:TRUE"
CURRENT = ("20200101000000Z", "20900101000000Z")
PAST = ("19990101000000Z", "20210101000000Z")
FUTURE = ("20890101000000Z", "20900101000000Z")
P256 = "ec -pkeyopt ec_paramgen_curve:P-256"


class Certificates:
    """A folder with NAME.crt and NAME.key for each certificate."""

    def __init__(self, folder):
        self.folder = folder
        folder.mkdir()
        (folder / "openssl.cnf").write_text(CONFIGURATION)
        (folder / "index").touch()
        (folder / "serial").write_text("01\n")
        limits = "nameConstraints = critical, permitted;DNS:other.test"

        self.make("root", "root", AUTHORITY, subject="root")
        self.make("stranger", "stranger", AUTHORITY, subject="stranger")
        self.make("impostor", "impostor", AUTHORITY, subject="root")
        self.make("old_root", "old_root", AUTHORITY, subject="old root", dates=PAST)
        self.make("no_root", "no_root", "basicConstraints = CA:FALSE", subject="no root")
        self.make("middle", "root", AUTHORITY, subject="middle")
        self.make("limited", "root", AUTHORITY, limits, subject="limited")

        self.make("server", "root", NAME)
        self.make("expired", "root", NAME, dates=PAST)
        self.make("early", "root", NAME, dates=FUTURE)
        self.make("own", "own", NAME, AUTHORITY)
        self.make("own_expired", "own_expired", NAME, AUTHORITY, dates=PAST)
        self.make("own_early", "own_early", NAME, AUTHORITY, dates=FUTURE)
        self.make("own_for_clients", "own_for_clients", NAME, "extendedKeyUsage = clientAuth")
        self.make("under_old_root", "old_root", NAME)
        self.make("under_no_root", "no_root", NAME)
        self.make("under_middle", "middle", NAME)
        self.make("under_limited", "limited", "basicConstraints = CA:FALSE")
        self.make("common_name", "root", "basicConstraints = CA:FALSE")
        self.make("other_names", "root", "subjectAltName = DNS:*.other.test, IP:127.0.0.1")
        self.make("marked_as_authority", "root", NAME, AUTHORITY)
        self.make("sha384", "root", NAME, signing="-md sha384")
        self.make("pss", "pss", NAME, key="rsa:2048", signing="-md sha512 -sigopt rsa_padding_mode:pss")
        self.make("ed25519", "ed25519", NAME, key="ed25519")
        self.make("p521", "root", NAME, key="ec -pkeyopt ec_paramgen_curve:P-521")
        self.make_version_1("version_1", "root")
        self.make_version_1("version_1_under_middle", "middle")
        for name, issuer in [
            ("under_middle", "middle"),
            ("under_limited", "limited"),
            ("version_1_under_middle", "middle"),
        ]:
            self.join(f"{name}.crt", f"{name}.crt", f"{issuer}.crt")

        self.make("client", "root", "extendedKeyUsage = clientAuth", subject="certified")
        self.make("client_of_stranger", "stranger", "extendedKeyUsage = clientAuth", subject="certified")
        self.make_version_1("client_version_1", "root", subject="certified")
        self.join("client_with_key.crt", "client.crt", "client.key")
        self.join("shared.key", "client.key")
        self.openssl("pkey -in client.key -outform DER -out der.key")
        self.openssl("pkey -in client.key -aes256 -passout pass:secret -out encrypted.key")
        self.openssl("ca -config openssl.cnf -gencrl -crldays 9 -cert root.crt -keyfile root.key -out root.crl")
        for key in folder.glob("*.key"):
            key.chmod(0o644 if key.stem == "shared" else 0o600)

    def openssl(self, words, *more):
        done = subprocess.run(["openssl", *words.split(), *more], cwd=self.folder, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def join(self, name, *parts):
        (self.folder / name).write_text("".join((self.folder / part).read_text() for part in parts))

    def request(self, name, subject, key, words):
        self.openssl(
            f"req -config openssl.cnf -nodes -newkey {key} -keyout {name}.key {words}", "-subj", f"/CN={subject}"
        )

    def make(self, name, issuer, *extensions, subject="db.test", dates=CURRENT, key=P256, signing=""):
        self.request(name, subject, key, "-out request")
        (self.folder / "extensions").write_text("\n".join(extensions))
        signer = "-selfsign" if issuer == name else f"-cert {issuer}.crt"
        self.openssl(
            f"ca -config openssl.cnf -batch -notext -in request -extfile extensions {signer} -keyfile {issuer}.key "
            f"-startdate {dates[0]} -enddate {dates[1]} {signing} -out {name}.crt"
        )

    def make_version_1(self, name, issuer, subject="db.test"):
        # Since 3.2, OpenSSL must be asked for it.
        version = "-x509v1" if "-x509v1" in self.openssl("req -help") else "-x509"
        self.request(name, subject, P256, f"{version} -CA {issuer}.crt -CAkey {issuer}.key -out {name}.crt")
        assert "Version: 1 " in self.openssl(f"x509 -in {name}.crt -text")
