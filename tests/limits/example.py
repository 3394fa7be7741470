"""A request, in a form that tells which of its parts may grow.

A list may have any length, and a tuple may not. A `Map` may have any keys, and a plain dictionary may not.
"""

from dataclasses import dataclass

# These stand for the namespace of a request, and for a name that is not in use.
NAMESPACE = "@namespace"
NEW_NAME = "@new"


class Map(dict):
    pass


@dataclass(frozen=True)
class Example:
    # The name of a function in `transports.py`.
    protocol: str
    # A method and a path, the path of a gRPC method, or the name of a tool.
    route: str
    # For GET and DELETE, the parameters of the URL.
    body: object = None
    # A request that may write gets a branch of the rows.
    is_read: bool = False
    # A key of `PREPARATIONS` in `rows.py`.
    needs: str | None = None
    # The status before inflation, where no success is possible.
    refusal: int | None = None

    @property
    def is_qdrant(self):
        return self.protocol == "qdrant" or self.route.startswith("/qdrant.")

    @property
    def label(self):
        return f"{self.protocol} {self.route}"


def examples(protocol, bodies_by_route, **options):
    return [Example(protocol, route, body, **options) for route, bodies in bodies_by_route.items() for body in bodies]
