"""MinIO on loopback, with a public bucket whose objects a test can read."""

import base64
import re
from urllib.parse import quote
from urllib.request import Request

from processes import OPENER, eventually, http
from proxy import KEY, SECRET


def start_minio(processes, address, encryption_key="books-key"):
    """Its built-in key service has one key."""
    settings = {
        "MINIO_ROOT_USER": KEY,
        "MINIO_ROOT_PASSWORD": SECRET,
        "MINIO_BROWSER": "off",
        "MINIO_KMS_SECRET_KEY": f"{encryption_key}:{base64.b64encode(bytes(32)).decode()}",
    }
    process = processes.start(["minio", "server", "data", "--address", address], settings)
    eventually(lambda: http(f"http://{address}/minio/health/cluster")[0] == 200)
    for command in (["mb", "--ignore-existing"], ["anonymous", "set", "public"]):
        processes.run(["mc", *command, "store/test"], {"MC_HOST_store": f"http://{KEY}:{SECRET}@{address}"})
    return process


def keys(store):
    """The keys below the prefix of a proxy's settings."""
    prefix, found = store.settings["ELACSYM_STORAGE__URL"].removeprefix("s3://test/") + "/", []
    while True:
        after = quote(found[-1]) if found else ""
        page = http(f"http://{store.upstream}/test?list-type=2&prefix={prefix}&start-after={after}")[1]
        found += re.findall("<Key>(.*?)</Key>", page)
        if "<IsTruncated>true" not in page:
            return found


def fetch(store, key, method="GET"):
    with OPENER.open(Request(f"http://{store.upstream}/test/{quote(key)}", method=method), timeout=30) as answer:
        return answer.headers, answer.read()
