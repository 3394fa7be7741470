"""A bucket of MinIO, whose objects are counted in MinIO's folder, since listings would load the store."""

import os
from collections import Counter

from minio import start_minio
from processes import free_address
from proxy import KEY, SECRET

PREFIX = "store"


class Bucket:
    def __init__(self, processes):
        self.address = free_address()
        self.process = start_minio(processes, self.address)
        self.folder = processes.folder / "data" / "test" / PREFIX

    def environment(self, address=None):
        """The variables of a server that reaches the bucket directly, or through a proxy's address."""
        return {
            "ELACSYM_STORAGE__URL": f"s3://test/{PREFIX}",
            "ELACSYM_STORAGE__ENDPOINT": f"http://{address or self.address}",
            "ELACSYM_STORAGE__ALLOW_HTTP": "true",
            "ELACSYM_STORAGE__ACCESS_KEY_ID": KEY,
            "ELACSYM_STORAGE__SECRET_ACCESS_KEY": SECRET,
            "ELACSYM_STORAGE__INSTANCE_METADATA": "false",
        }

    def keys(self):
        start = len(str(self.folder)) + 1
        return [folder[start:] for folder, _, files in os.walk(self.folder) if "xl.meta" in files]


class Census:
    """Tells the kinds of objects apart. It is made before the load, when only the lasting namespaces exist."""

    def __init__(self, bucket):
        self.lasting_ids = set(os.listdir(bucket.folder / "ns"))
        slots = Counter(key.split("/")[1] for key in bucket.keys() if "/wal/" in key)
        # The main namespace was loaded in several writes, and the others in one.
        self.main_id = slots.most_common(1)[0][0]

    def count(self, keys):
        return Counter(self.kind_of(key) for key in keys)

    def kind_of(self, key):
        parts = key.split("/")
        if parts[0] == "dropped" or key.startswith(("names/brief-", "live/brief-")):
            return "remains"
        if parts[0] != "ns":
            return "other objects"
        if parts[2] in ("seg", "dv", "pins"):
            return "files"
        if parts[1] not in self.lasting_ids:
            return "remains"
        if parts[2] != "wal":
            return "other objects"
        return "log slots" if parts[1] == self.main_id else "quiet slots"

    def files_of_deleted_namespaces(self, keys):
        files = [key for key in keys if self.kind_of(key) == "files"]
        return [key for key in files if "/pins/" in key or key.split("/")[1] not in self.lasting_ids]
