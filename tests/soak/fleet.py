"""Servers whose maintenance is sped up, and the work that they report."""

from collections import Counter

from processes import Server

# Jobs look for work often, and find some in little data. Every grace period is the default.
SPED_UP = {
    "flush.age": "10s",
    "flush.keep_blocks": "1",
    "compaction.fan_in": "4",
    "compaction.max_segments": "6",
    "compaction.dead_rows": "100",
    "vector_index.min_rows": "1000",
    "gc.interval": "20s",
    "background.interval": "5s",
    "background.sweep": "60s",
    "background.idle": "10s",
    "maintenance.interval": "30s",
    # The records of usage are folded at 64, which then takes two minutes.
    "usage.flush": "5s",
    "cache.memory": "16MiB",
    "cache.result_size": "256KiB",
    # A scrape would otherwise open namespaces.
    "metrics.census": "false",
}
WORK = {
    "flushes": "elacsym_flush_seconds_count",
    "merges": "elacsym_compaction_merges_total",
    "index builds": "elacsym_index_build_seconds_count",
    "collections": "elacsym_gc_passes_total",
    "collected objects": "elacsym_gc_deleted_objects_total",
    "reaped namespaces": "elacsym_gc_reaped_total",
    "closed namespaces": "elacsym_namespaces_closed_total",
}
CACHES = {
    "blocks": "elacsym_cache_used_bytes",
    "footers": "elacsym_cache_footer_bytes",
    "selections": "elacsym_cache_selection_bytes",
    "codes": "elacsym_cache_code_bytes",
    "results": "elacsym_cache_result_bytes",
}
ALARMS = {
    "divergences": "elacsym_divergence_alarms_total",
    "quarantined objects": "elacsym_quarantined_objects_total",
    "corrupt blocks": "elacsym_cache_corrupt_blocks_total",
}


def serve(processes, binary, environment, settings):
    flags = [f"--set={key}={value}" for key, value in settings.items()]
    return Server(processes.start([binary, "serve", "--listen", "127.0.0.1:0", *flags], environment))


def totals(servers, series_by_name):
    """Adds up metrics over the servers."""
    sums = Counter()
    for server in servers:
        metrics = server.metrics()
        sums.update({name: int(metrics[series]) for name, series in series_by_name.items()})
    return sums


def describe(counts):
    return ", ".join(f"{name}: {count}" for name, count in counts.items()) or "none"
