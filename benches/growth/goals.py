"""The figures to reach, at ten million rows and for filters at 600,000. Each is an upper bound, but for the recall."""

from application.goals import Target

RECALL_MIN = 0.975
# Relative to a load of all rows, and to the bytes of the new vectors.
STEP_CPU = Target([3], [1.5])
STEP_BYTES = Target([20], [6])
# Relative to a fresh load of as many rows.
STEP_QUERY = Target([1.7], [1.2])
# Round trips and MB.
FIRST_QUERY = Target([7, 12], [5, 6])
# Relative to a tenth of the rows.
NEW_QUERIES = Target([3], [1.5])
# The same for a warm query, at fifty million rows.
WARM_QUERY = Target([2.5], [1.5])
# Relative to the default memory for builds.
SMALL_BUILDS = Target([1.5], [1.1])
# The share of the busier of two indexers.
BUSIER_INDEXER = Target([0.6], [0.6])
# Between three servers, for a query without a filter.
SHARD_KILOBYTES = Target([100], [30])
# Round trips, requests and MB.
FILTERED = Target([7, 600, 30], [6, 300, 15])
DECLARED_TENANT = Target([7, 400, 15], [5, 150, 5])
# Warm, relative to no filter.
FAR_FILTER = Target([3], [2])


def recall_cell(recall: float) -> str:
    return f"{recall:.3f}{'' if recall >= RECALL_MIN else ' (too low)'}"
