"""Random changes to a namespace and its branches, with every type of attribute."""

import base64
import datetime
import random
import uuid

SCALARS = ["string", "int", "uint", "float", "bool", "uuid", "datetime"]
TYPES = [*SCALARS, *(f"[]{kind}" for kind in SCALARS), "bytes", "{}f16"]
ODD_NAMES = ["two words", "naïve 東京", 'it\'s "quoted"', "1st", "a-b/c", "select", "element", "_pos"]
REQUIRED_VECTORS = {"vector": "[3]f32", "half": "[2]f16", "small": "[4]i8"}
TEXTS = ["", "a", "Zebra", "été", "東京", "🙂", "line\nbreak", "nul\0", "x" * 300, "é" * 200]
EPOCH = datetime.datetime(1970, 1, 1)
N_IDS = 60


def declaration(kind):
    if kind == "{}f16":
        return {"type": kind, "sparse_knn": {"distance_metric": "dot_product"}}
    return {"type": kind, "ann": True} if kind[0] == "[" and kind[1] != "]" else kind


class History:
    """Its methods without arguments are the steps. `types` follows the attributes that the steps may write."""

    def __init__(self, node, seed):
        self.node, self.random, self.name = node, random.Random(seed), "main"
        self.id_kind = ["uint", "string", "uuid"][seed % 3]
        self.has_large_values = seed % 2 == 0
        self.ids = list(dict.fromkeys(self.new_id(n) for n in range(N_IDS)))
        self.types = {f"a_{kind}".replace("[]", "list_").replace("{}", "map_"): kind for kind in TYPES}
        self.types |= {name: self.random.choice(TYPES) for name in ODD_NAMES}
        self.types |= REQUIRED_VECTORS | {"tokens": "[][2]f32", "open": "[]unknown"}
        self.snapshots, self.soft_deleted, self.n_names = {}, [], 0
        schema = {name: declaration(kind) for name, kind in self.types.items()} | {"id": self.id_kind}
        rows = [self.document(id) for id in self.ids[::2]]
        self.send(schema=schema, distance_metric="euclidean_squared", upsert_rows=rows)

    def step(self):
        weights = {
            self.upsert: 6,
            self.patch: 3,
            self.delete: 3,
            self.delete_by_filter: 1,
            self.soft_delete: 2,
            self.restore_document: 1,
            self.expire: 2,
            self.flush: 4,
            self.compact: 1,
            self.drop_and_add: 2,
            self.toggle_index: 2,
            self.widen: 1,
            self.refine: 1,
            self.add_vector: 1,
            self.branch: 1,
            self.restore_snapshot: 1,
        }
        step = self.random.choices(list(weights), list(weights.values()))[0]
        print(self.name, step.__name__)
        step()

    def new_id(self, n):
        return f"{self.random.choice(TEXTS[:6])}{n}" if self.id_kind == "string" else self.value(self.id_kind)

    def new_name(self, prefix):
        self.n_names += 1
        return f"{prefix}{self.n_names}"

    def value(self, kind):
        rng = self.random
        if kind == "[]unknown":
            return []
        if kind.startswith("[]"):
            return [self.value(kind[2:]) for _ in range(rng.randint(kind.startswith("[]["), 3))]
        if kind.startswith("["):
            number = (lambda: rng.randint(-128, 127)) if kind.endswith("i8") else (lambda: rng.uniform(-9, 9))
            return [number() for _ in range(int(kind[1 : kind.index("]")]))]
        match kind:
            case "string":
                return rng.choice(TEXTS)
            case "int":
                return rng.choice([-(2**63), 2**63 - 1, 0, rng.randint(-99, 99)])
            case "uint":
                limit = 2**64 if self.has_large_values else 2**63
                return rng.choice([0, limit - 1, rng.randrange(limit), rng.randrange(limit), rng.randrange(999)])
            case "float":
                return rng.choice([-0.0, 5e-324, 1.7976931348623157e308, rng.uniform(-9, 9)])
            case "bool":
                return rng.random() < 0.5
            case "uuid":
                return str(uuid.UUID(int=rng.getrandbits(128)))
            case "datetime":
                ms = rng.choice([-1, -62_135_596_800_000, 253_402_300_799_999, rng.randrange(2 * 10**12)])
                return (EPOCH + datetime.timedelta(milliseconds=ms)).isoformat(timespec="milliseconds")
            case "bytes":
                return base64.b64encode(rng.randbytes(rng.randrange(9))).decode()
            case "{}f16":
                return {key: rng.uniform(0.1, 9) for key in rng.sample(TEXTS[1:6], rng.randint(1, 3))}

    def document(self, id):
        rng = self.random
        names = [name for name in self.types if name in REQUIRED_VECTORS or rng.random() < 0.7]
        document = {"id": id, "rank": rng.randrange(10)} | {name: self.value(self.types[name]) for name in names}
        if rng.random() < 0.5:
            document["address"] = {"city": self.value("string"), "geo": {"floor": self.value("int")}}
        if rng.random() < 0.5:
            document["pets"] = [{"kind": self.value("string")} for _ in range(rng.randint(1, 2))]
        return document

    def send(self, **body):
        self.node.send(self.name, **body)

    def batch(self, operation, ids):
        self.node.run(self.name, "batch", operations=[{"op": operation, "id": id} for id in ids])

    def some_ids(self, most):
        return self.random.sample(self.ids, self.random.randint(1, most))

    def plain_names(self):
        return [name for name, kind in self.types.items() if kind in TYPES]

    def upsert(self):
        self.send(upsert_rows=[self.document(id) for id in self.some_ids(15)])

    def patch(self):
        names = self.random.sample(self.plain_names(), 4)
        values = {name: self.random.choice([None, self.value(self.types[name])]) for name in names}
        self.send(patch_rows=[{"id": id} | values for id in self.some_ids(8)])

    def delete(self):
        self.send(deletes=self.some_ids(6))

    def delete_by_filter(self):
        self.send(delete_by_filter=["rank", "Eq", self.random.randrange(10)])

    def soft_delete(self):
        self.soft_deleted = self.some_ids(6)
        self.batch("soft_delete", self.soft_deleted)

    def restore_document(self):
        self.batch("restore", self.soft_deleted[::2] or self.some_ids(1))

    def expire(self):
        times = ["2020-01-01", "2999-01-01"]
        self.send(patch_rows=[{"id": id, "$expires_at": self.random.choice(times)} for id in self.some_ids(8)])

    def flush(self):
        self.node.run(self.name, "flush")

    def compact(self):
        self.node.run(self.name, "compact")

    def drop_and_add(self):
        name = self.random.choice(self.plain_names())
        self.send(schema={name: {"drop": True}})
        del self.types[name]
        if self.random.random() < 0.8:
            self.types[name] = self.random.choice(TYPES)
            self.send(schema={name: declaration(self.types[name])})

    def toggle_index(self):
        names = [name for name, kind in self.types.items() if kind in SCALARS]
        self.send(schema={name: {"type": self.types[name], "filterable": self.random.random() < 0.7} for name in names})

    def widen(self):
        name, is_list = self.new_name("price"), self.random.random() < 0.5
        self.send(patch_rows=[{"id": id, name: [1, 2] if is_list else 3} for id in self.some_ids(20)])
        self.flush()
        self.types[name] = "[]float" if is_list else "float"
        self.send(schema={name: self.types[name]})

    def refine(self):
        name = self.new_name("later")
        self.send(schema={name: "[]unknown"}, patch_rows=[{"id": id, name: []} for id in self.some_ids(20)])
        self.flush()
        kind = self.random.choice(["string", "int", "float", "bool"])
        self.types[name] = f"[]{kind}"
        first = {"string": "a", "int": 1, "float": 0.5, "bool": True}[kind]
        self.send(upsert_rows=[self.document(self.ids[0]) | {name: [first]}])

    def add_vector(self):
        if sum(name.startswith("optional") for name in self.types) < 4:
            name = self.new_name("optional")
            self.types[name] = self.random.choice(list(REQUIRED_VECTORS.values()))
            self.send(schema={name: declaration(self.types[name])})

    def branch(self):
        source, self.name, self.snapshots = self.name, self.new_name("Branch-v1."), {}
        self.send(branch_from_namespace=source)

    def snapshot(self):
        name = self.new_name("snapshot")
        self.node.run(self.name, "snapshots", name=name)
        self.snapshots[name] = dict(self.types)
        return name

    def restore_snapshot(self):
        if self.snapshots:
            name = self.random.choice(list(self.snapshots))
            self.node.run(self.name, f"snapshots/{name}/restore")
            self.types = dict(self.snapshots[name])
