"""The figures to reach, at the default size. Each is an upper bound."""

from application.goals import Target

# Dollars for a million queries in a server's third minute, by its disk cache.
QUERIES = {"configured": Target([1.5], [0.8]), "default": Target([2], [0.8])}
# Dollars for a million writes with five queries each.
WRITES = Target([20], [11])
# Bytes read, relative to those stored.
BYTES = Target([1.5], [1.1])
# Requests and LISTs of the first hybrid query among 1,000 rows.
FIRST_QUERY = Target([10, 0], [5, 0])
# Requests of the first 60 vector queries among 600,000 rows.
FIRST_SEARCHES = Target([3_000], [1_000])
