"""The parts that `benches/service/` and `benches/tenants/` measure: latency, other work, memory and the bill."""

from application.rows import Rows, Shape
from service import memory, peer, states
from service import workload as service_workload
from service.deployment import Deployment, loaded_deployment
from tenants import latency, new_server, traffic
from tenants.bucket import bucket_of
from tenants.workload import TEXT_BYTES, Tenants

from .of_application import Application
from .plan import Plan

STATES = ("exact", "export", "steady", "writers", "after")
LIMITS_MIB = (1_024, 2_048)
DISK_CACHES = ["default", "none"]


def latencies(application: Application) -> latency.Latencies:
    application.load()
    with bucket_of(application.store.binary, {}, str(application.store.folder)) as bucket:
        return latency.measure(bucket, application.bench.workload)


def deployment(plan: Plan, store: str, n_rows: int) -> Deployment:
    shape = service_workload.Shape(plan.folder, plan.sizes.seed, n_rows)
    return loaded_deployment(plan.binary, plan.own, shape, store, {})


def beside_other_work(plan: Plan, store: str) -> states.Outcome:
    return states.measure(deployment(plan, store, plan.sizes.service_rows), STATES, plan.sizes.seconds)


def beside_postgres(plan: Plan) -> list[peer.Contender]:
    return peer.measure(deployment(plan, "directory", plan.sizes.peer_rows), plan.postgres, plan.sizes.seconds)


def under_limits(plan: Plan) -> list[memory.Outcome]:
    loaded = deployment(plan, "directory", plan.sizes.service_rows)
    return [memory.measure_limit(loaded, limit_mib, plan.sizes.limit_seconds) for limit_mib in LIMITS_MIB]


def bill(plan: Plan) -> dict[str, object]:
    sizes = plan.sizes
    rows = Rows(Shape(plan.folder, sizes.seed, TEXT_BYTES, "uuid"))
    tenants = Tenants(rows, sizes.namespaces, sizes.largest_rows)
    with bucket_of(plan.binary, {}) as bucket:
        creation = traffic.load(bucket, tenants)
        queries = traffic.measure_queries(bucket, tenants, DISK_CACHES)
        writes = traffic.measure_writes(bucket, tenants)
    with bucket_of(plan.binary, {}) as bucket:
        first_query, _ = new_server.measure_first_query(bucket, tenants)
    return {"creation": creation, "queries": queries, "writes": writes, "first_query": first_query}
