"""Connection strings and variables, each with what `psql` and `follow` must do.

No case may leave the servers of the test. So PGHOST and PGPORT name the primary unless a case sets them, no host or
port is left empty without another to stand in, and a name comes with `hostaddr`.
"""

from dataclasses import dataclass, field


@dataclass
class Case:
    text: str
    psql_connects: bool
    # "connects", "ends" or "waits"
    follow: str
    # A part of the message of `follow`.
    reason: str = ""
    # The words with which the guide lists the difference.
    listed_as: str = ""
    # The first version of libpq that knows the case. An older `psql` is not compared.
    since: int = 15
    # The first version of the server that the case works with.
    server_since: int = 15
    # The certificate of the primary.
    certificate: str = "server"
    # Files in HOME: their text, or the name of a file among the certificates.
    home: dict = field(default_factory=dict)
    variables: dict = field(default_factory=dict)


def case(text, *outcome, **options):
    variables = {name: options.pop(name) for name in list(options) if name.isupper()}
    return Case(text, *outcome, **options, variables=variables)


def both(text, **options):
    """Both connect, as the same user, to the same database, and with the same transport."""
    return case(text, True, "connects", **options)


def neither(text, reason, **options):
    return case(text, False, "ends", reason, **options)


def waits(text, reason, **options):
    """`psql` fails, and `follow` tries again."""
    return case(text, False, "waits", reason, "tries again", **options)


def only_psql(text, reason, listed_as, **options):
    return case(text, True, "ends", reason, listed_as, **options)


def only_follow(text, listed_as, **options):
    return case(text, False, "connects", "", listed_as, **options)


URL = "postgres://app@127.0.0.1:{port}/postgres"
APP = "user=app dbname=postgres"
SCRAM = "user=scram dbname=postgres password=s3cret"
UNPROVED = "user=scram dbname=postgres"
NAMED = f"{APP} host=db.test hostaddr=127.0.0.1"
ROOT = "sslrootcert={certs}/root.crt"
FULL = f"{NAMED} sslmode=verify-full {ROOT}"
CERTIFIED = "user=certified dbname=postgres sslmode=require"
CLIENT = "sslcert={certs}/client.crt sslkey={certs}/client.key"
PAIR = "postgres://app@127.0.0.1:{standby},127.0.0.1:{port}/postgres"

GRAMMAR = [
    both(URL),
    both("postgresql://app@127.0.0.1:{port}/sh%6Fp?"),
    both("postgres://127.0.0.1:{port}/?user=app&dbname=shop&application_name=a@b"),
    both("postgres://nobody@127.0.0.1:{closed}/none?user=app&port={port}&dbname=shop"),
    both("postgresql://app@/shop?host={sockets}"),
    both("postgresql://app@{encoded_sockets}:{port}/shop"),
    both("postgresql://app@/shop?host=@{sockets}"),
    both("postgresql://app@/shop?host={sockets}&sslmode=verify-full"),
    both("postgres://app@[::ffff:127.0.0.1]:{port}/shop"),
    both("postgres://odd:s3cret%2F%40%25:%20%5C'@127.0.0.1:{port}/shop"),
    both("postgres://marks:s3cret?#@127.0.0.1:{port}/shop"),
    both(r"  user = odd  dbname='shop' password='s3cret/@%: \\\''"),
    both("shop", PGUSER="app"),
    both("", PGUSER="app", PGDATABASE="shop"),
    both("postgres://", PGUSER="app", PGDATABASE="shop", PGHOST="{sockets}"),
    both(URL, PGUSER="nobody", PGDATABASE="none", PGHOST="{sockets}", PGPORT="{closed}"),
    both(f"{APP} host='' hostaddr=127.0.0.1"),
    both(APP, PGHOST="db.test", PGHOSTADDR="127.0.0.1"),
    neither("postgres://app@", 'database "app" does not exist'),
    neither("postgres://scram:x/s3cret@127.0.0.1:{port}/shop?hostaddr=127.0.0.1", "percent-encode"),
    neither("postgres://app@[::ffff:127.0.0.1/shop", "IPv6"),
    neither(f"{URL}?sslmode", "NAME=VALUE"),
    neither(f"{URL}?sslmod=require", "`sslmod`"),
    neither(f"{URL}?password=s3cret%00", "`%00`"),
    neither(f"{APP} password=a s3cret", "single quotes"),
    neither(f"{APP} password='s3cret", "closing"),
    neither(f"{APP} port=70000", "`port`"),
    neither(APP, "PGPORT", PGPORT="many"),
    neither(f"{APP} hostaddr=127.0.0.1.1", "`hostaddr`"),
    only_follow("postgres://bare:s3cret@%@127.0.0.1:{port}/shop?hostaddr=127.0.0.1", "a bare `@`, `%` or `=`"),
    only_follow(f"{URL}?options=-cwork_mem=8MB", "a bare `@`, `%` or `=`"),
    only_psql("dbname=postgres", "expected a user", "no user"),
]

HOSTS = [
    both(f"{PAIR}?target_session_attrs=primary"),
    both(PAIR, PGTARGETSESSIONATTRS="read-write"),
    both(f"{PAIR}?target_session_attrs=primary&load_balance_hosts=random", since=16),
    both(APP, PGHOST="127.0.0.1,127.0.0.1", PGPORT="{closed},{port}", PGLOADBALANCEHOSTS="disable"),
    both(f"{APP} host={{sockets}}/none,127.0.0.1"),
    both(f"{APP} host=127.0.0.1,127.0.0.1 port={{silent}},{{port}} connect_timeout=2"),
    neither(f"{APP} port={{port}},{{port}}", "`port`"),
    neither(f"{APP} hostaddr=127.0.0.1,127.0.0.1", "`hostaddr`"),
    neither(f"{APP} port={{standby}} target_session_attrs=primary", "found a standby"),
    neither("user=reader dbname=shop target_session_attrs=read-write", "read-only"),
    neither(f"{APP} target_session_attrs=standby", "`target_session_attrs`"),
    neither(f"{APP} load_balance_hosts=maybe", "`load_balance_hosts`"),
    neither(f"{APP} connect_timeout=soon", "`connect_timeout`"),
    neither(f"{APP} port={{web}}", "another kind of server"),
    neither(f"{APP} port={{web}} sslmode=disable", "another kind of server"),
    only_psql(f"{PAIR}?target_session_attrs=standby", "`target_session_attrs`", "asks for a standby"),
    only_psql(f"{APP} port={{refusing_pooler}}", "pooler", "pooler"),
    only_psql(f"{APP} port={{dropping_pooler}}", "pooler", "pooler"),
    waits(f"{APP} port={{closed}}", "no response"),
    waits(f"{APP} port={{silent}}", "no response", PGCONNECT_TIMEOUT="2"),
    waits(
        f"{APP} host=127.0.0.1,127.0.0.1 port={{closed}},{{standby}} target_session_attrs=primary", "found a standby"
    ),
]

PASSWORDS = [
    both(SCRAM),
    both(SCRAM, PGPASSWORD="wrong"),
    both(UNPROVED, PGPASSWORD="s3cret", home={".pgpass": "*:*:*:*:wrong"}),
    both("user=md5 dbname=shop password=s3cret"),
    both("user=clear dbname=shop password=s3cret"),
    both(
        UNPROVED, home={".pgpass": "#*:*:*:*:a\n*:*:shop:*:b\n\\*:*:*:*:c\n127.0.0.1:{port}:postgres:scram:s3cret\r\n"}
    ),
    both("user=odd dbname=shop passfile=secrets", home={"secrets": r"*:*:*:odd:s3cret/@%\: \\':rest"}),
    both(f"{UNPROVED} host=db.test hostaddr=127.0.0.1", PGPASSFILE="own", home={"own": "db.test:*:*:*:s3cret"}),
    neither(UNPROVED, "asks for a password"),
    neither(UNPROVED, "asks for a password", home={".pgpass": "*:{closed}:*:*:s3cret"}),
    neither(f"{UNPROVED} passfile=shared", "chmod 600", home={"shared": "*:*:*:*:s3cret"}),
    neither(f"{UNPROVED} password=wrong", "password authentication failed"),
    neither("user=nobody dbname=shop", "does not exist"),
    only_psql("user=iterated dbname=shop password=s3cret", "found 600000", "100,000 iterations"),
]

DEMANDS = [
    both(f"{SCRAM} channel_binding=require"),
    both(f"{SCRAM} channel_binding=disable"),
    both(f"{SCRAM} sslmode=disable"),
    neither(f"{SCRAM} channel_binding=require sslmode=disable", "channel_binding=require"),
    neither("user=md5 dbname=shop password=s3cret channel_binding=require", "channel_binding=require"),
    neither(APP, "channel_binding=require", PGCHANNELBINDING="require"),
    neither(f"{SCRAM} channel_binding=required", "`channel_binding`"),
    neither(SCRAM, "PGCHANNELBINDING", PGCHANNELBINDING=""),
    both(f"{SCRAM} require_auth=md5,scram-sha-256", since=16),
    both(f"{SCRAM} require_auth=!none,!password", since=16),
    both(f"{APP} require_auth=none", since=16),
    both(f"{APP} require_auth=!md5", since=16),
    neither(APP, "`require_auth`", PGREQUIREAUTH="scram-sha-256", since=16),
    neither(f"{APP} require_auth=!none", "`require_auth`"),
    neither(f"{SCRAM} require_auth=none", "`require_auth`"),
    neither("user=clear dbname=shop password=s3cret require_auth=!password", "`require_auth`"),
    neither("user=md5 dbname=shop password=s3cret require_auth=scram-sha-256", "`require_auth`"),
    neither(f"{APP} require_auth=none,!md5", "`require_auth`"),
    neither(f"{APP} require_auth=none,none", "`require_auth`"),
    neither(f"{APP} require_auth=!scram", "`require_auth`"),
    neither(f"{APP} gssencmode=require", "`gssencmode`"),
    neither(APP, "PGGSSENCMODE", PGGSSENCMODE="require"),
    neither(f"{APP} host={{sockets}} requirepeer=stranger", "`requirepeer`"),
    only_psql(f"{APP} host={{sockets}}", "PGREQUIREPEER", "`requirepeer`", PGREQUIREPEER="{owner}"),
    only_psql(f"{FULL} sslcrl={{certs}}/root.crl", "`sslcrl`", "`sslcrl`"),
    only_psql(FULL, "PGSSLCRL", "`sslcrl`", PGSSLCRL="{certs}/root.crl"),
    only_psql(FULL, "root.crl", "`root.crl`", home={".postgresql/root.crl": "root.crl"}),
    neither(f"{FULL} sslcrldir={{sockets}}", "`sslcrldir`"),
    neither(FULL, "PGSSLCRLDIR", PGSSLCRLDIR="{sockets}"),
]

SERVICE = "[own]\nuser=app\ndbname=shop\n"
OTHER_PARAMETERS = [
    both(f"{APP} options='-c work_mem=8MB -c statement_timeout=1h'"),
    neither(f"{APP} options='-c no_such_setting=1'", "no_such_setting"),
    neither(APP, "work_mem", PGOPTIONS="-c work_mem=much"),
    both(f"{APP} application_name=a fallback_application_name=b client_encoding=LATIN1 gssencmode=disable"),
    both(f"{APP} keepalives=1 keepalives_idle=9 keepalives_interval=9 keepalives_count=9 tcp_user_timeout=90000"),
    neither(f"{APP} keepalives_idle=long", "`keepalives_idle`"),
    both(f"{APP} sslcompression=0 sslsni=0 sslpassword=s3cret krbsrvname=a gsslib=gssapi"),
    both(f"{APP} gssdelegation=0", since=16),
    both(f"{APP} oauth_issuer=a oauth_client_id=b oauth_client_secret=s3cret oauth_scope=c", since=18),
    both(f"{APP} min_protocol_version=3.0 max_protocol_version=latest sslkeylogfile=keys", since=18),
    both(APP, PGAPPNAME="a", PGCLIENTENCODING="LATIN1", PGDATESTYLE="German", PGTZ="Asia/Tokyo", PGGEQO="off"),
    both(APP, PGSSLCOMPRESSION="0", PGSSLSNI="0", PGKRBSRVNAME="a", PGGSSLIB="gssapi", PGGSSDELEGATION="0"),
    both(APP, PGMINPROTOCOLVERSION="3.0", PGMAXPROTOCOLVERSION="3.2", PGLOCALEDIR="{sockets}"),
    only_psql(f"{APP} min_protocol_version=3.2", "`min_protocol_version`", "`min_protocol_version`", since=18),
    only_psql("service=own", "`service`", "`service`", home={".pg_service.conf": SERVICE}),
    only_psql("", "PGSERVICE", "`service`", PGSERVICE="own", PGSERVICEFILE="services", home={"services": SERVICE}),
    only_psql(f"{APP} replication=database", "`replication`", "`replication`"),
    only_psql(f"{APP} scram_client_key={'A' * 43}=", "`scram_client_key`", "`scram_client_key`", since=18),
    only_psql(f"{APP} scram_server_key={'A' * 43}=", "`scram_server_key`", "`scram_server_key`", since=18),
]

TLS_MODES = [
    *(both(f"{APP} sslmode={mode}") for mode in ("disable", "allow", "prefer", "require")),
    both("user=encrypted dbname=shop sslmode=allow"),
    both("user=plain dbname=shop"),
    both(f"{APP} port={{standby}}"),
    both(f"{APP} sslmode=disable", PGSSLMODE="verify-full", PGREQUIRESSL="1"),
    neither("user=encrypted dbname=shop sslmode=disable", "pg_hba.conf"),
    neither("user=plain dbname=shop", "pg_hba.conf", PGSSLMODE="require"),
    neither(f"{APP} port={{standby}} sslmode=require", "has no TLS"),
    neither(f"{APP} port={{standby}} requiressl=1", "has no TLS"),
    neither(f"{APP} port={{standby}}", "has no TLS", PGREQUIRESSL="1"),
    neither("postgres://app@127.0.0.1:{standby}/postgres?ssl=true", "has no TLS"),
    neither(f"{APP} sslmode=verify_full", "`sslmode`"),
    both(f"{APP} sslmode=require sslnegotiation=direct", since=17, server_since=17),
    neither(APP, "sslnegotiation=direct", PGSSLNEGOTIATION="direct", since=17),
    both(f"{APP} ssl_max_protocol_version=TLSv1.2 ssl_min_protocol_version=tlsv1"),
    both(APP, PGSSLMINPROTOCOLVERSION="TLSv1.3"),
    neither(f"{APP} ssl_min_protocol_version=TLSv1.3", "PGSSLMAXPROTOCOLVERSION", PGSSLMAXPROTOCOLVERSION="TLSv1.2"),
    neither(f"{APP} ssl_min_protocol_version=1.3", "`ssl_min_protocol_version`"),
]

AUTHORITIES = [
    both(FULL),
    both(f"{APP} sslmode=verify-ca", PGSSLROOTCERT="{certs}/root.crt"),
    both(f"{NAMED} sslmode=verify-full", home={".postgresql/root.crt": "root.crt"}),
    both(f"{NAMED} sslrootcert=system", SSL_CERT_FILE="{certs}/root.crt", since=16),
    both(f"{APP} sslrootcert={{certs}}/stranger.crt"),
    both(f"{APP} sslrootcert=missing"),
    neither(f"{APP} sslrootcert=system", "not for the name", SSL_CERT_FILE="{certs}/root.crt", since=16),
    neither(f"{APP} sslmode=require", "not trusted", home={".postgresql/root.crt": "stranger.crt"}),
    neither(f"{APP} sslmode=require sslrootcert={{certs}}/impostor.crt", "not trusted"),
    neither(f"{APP} sslmode=verify-ca", "needs `sslrootcert`"),
    neither(f"{NAMED} sslmode=verify-full", "not trusted"),
    neither(f"{NAMED} sslmode=verify-full sslrootcert=missing", "`sslrootcert`"),
    neither(f"{APP} sslmode=verify-full {ROOT}", "not for the name"),
    neither(f"{FULL} host=''", "needs `host`"),
    only_follow(f"{NAMED} sslmode=verify-full", "the system's authorities", SSL_CERT_FILE="{certs}/root.crt"),
    only_follow(
        f"{NAMED} sslmode=require sslrootcert=system",
        "`sslrootcert=system` with a weaker `sslmode`",
        SSL_CERT_FILE="{certs}/root.crt",
        since=16,
    ),
    only_psql(f"{APP} sslmode=require sslrootcert=missing", "`sslrootcert`", "is missing"),
]

CLIENT_CERTIFICATES = [
    both(f"{CERTIFIED} {CLIENT}"),
    both(CERTIFIED, PGSSLCERT="{certs}/client_version_1.crt", PGSSLKEY="{certs}/client_version_1.key"),
    both(f"{CERTIFIED} {CLIENT} sslkey={{certs}}/der.key"),
    both(CERTIFIED, home={".postgresql/postgresql.crt": "client.crt", ".postgresql/postgresql.key": "client.key"}),
    both(f"{CERTIFIED} {CLIENT} sslcertmode=require require_auth=none", since=16),
    neither(CERTIFIED, "client certificate"),
    neither(f"{CERTIFIED} {CLIENT}", "client certificate", PGSSLCERTMODE="disable", since=16),
    neither(f"{APP} sslcertmode=require", "sslcertmode=require"),
    neither(f"{APP} {CLIENT} sslmode=disable sslcertmode=require", "sslcertmode=require"),
    neither(f"{CERTIFIED} {CLIENT} sslkey={{certs}}/stranger.key", "`sslkey`"),
    neither(
        f"{CERTIFIED} sslcert={{certs}}/client_of_stranger.crt sslkey={{certs}}/client_of_stranger.key", "UnknownCA"
    ),
    only_psql(f"{APP} sslcert=missing", "`sslcert`", "is missing"),
    only_psql(f"{CERTIFIED} {CLIENT} sslkey={{certs}}/encrypted.key sslpassword=secret", "`sslkey`", "an encrypted"),
    only_follow(f"{CERTIFIED} {CLIENT} sslkey={{certs}}/shared.key", "that others may read"),
    only_follow(f"{CERTIFIED} sslcert={{certs}}/client_with_key.crt", "in the file of `sslcert`"),
]


def trusting(name):
    return f"{FULL} sslrootcert={{certs}}/{name}.crt"


BOUND = f"{SCRAM} channel_binding=require"
SERVER_CERTIFICATES = [
    both(f"{APP} sslmode=require", certificate="expired"),
    neither(FULL, "expired at 2021", certificate="expired"),
    neither(FULL, "not valid before 2089", certificate="early"),
    both(trusting("own"), certificate="own"),
    neither(FULL, "not trusted", certificate="own"),
    neither(trusting("own_expired"), "expired at 2021", certificate="own_expired"),
    neither(trusting("own_early"), "not valid before 2089", certificate="own_early"),
    neither(trusting("own_for_clients"), "serverAuth", certificate="own_for_clients"),
    neither(trusting("old_root"), "its authority expired", certificate="under_old_root"),
    neither(trusting("no_root"), "not trusted", certificate="under_no_root"),
    both(FULL, certificate="under_middle"),
    only_follow(trusting("middle"), "without its root", certificate="under_middle"),
    neither(FULL, "not trusted", certificate="under_limited"),
    both(FULL, certificate="common_name"),
    both(f"{FULL} host=DB.Test", certificate="common_name"),
    neither(f"{FULL} host=other.test", "not for the name", certificate="common_name"),
    both(f"{FULL} host=a.other.test", certificate="other_names"),
    both(f"{FULL} host=127.0.0.1", certificate="other_names"),
    *(
        neither(f"{FULL} host={name}", "not for the name", certificate="other_names")
        for name in ("db.test", "other.test", "a.b.other.test", "127.0.0.2")
    ),
    both(FULL, certificate="marked_as_authority"),
    neither(trusting("impostor"), "not trusted", certificate="marked_as_authority"),
    both(SCRAM, certificate="version_1"),
    both(FULL, certificate="version_1"),
    both(f"{FULL} ssl_max_protocol_version=TLSv1.2", certificate="version_1"),
    neither(trusting("impostor"), "not trusted", certificate="version_1"),
    only_psql(FULL, "version 1", "version 1", certificate="version_1_under_middle"),
    both(BOUND, certificate="sha384"),
    both(BOUND, certificate="pss"),
    both(f"{trusting('pss')} ssl_max_protocol_version=TLSv1.2", certificate="pss"),
    both(trusting("ed25519"), certificate="ed25519"),
    neither(BOUND, "channel_binding=require", certificate="ed25519"),
    only_follow(SCRAM, "signed with Ed25519", certificate="ed25519"),
    only_psql(FULL, "P-256", "P-521", certificate="p521"),
    only_psql(SCRAM, "sslmode=disable", "P-521", certificate="p521"),
]

CASES = [
    *GRAMMAR,
    *HOSTS,
    *PASSWORDS,
    *DEMANDS,
    *OTHER_PARAMETERS,
    *TLS_MODES,
    *AUTHORITIES,
    *CLIENT_CERTIFICATES,
    *SERVER_CERTIFICATES,
]
