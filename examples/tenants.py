"""An operator creates a tenant with a quota, a key that writes, and a key that reads only some documents."""

import os
from collections.abc import Callable
from typing import Any

from turbopuffer import APIStatusError, Turbopuffer

TENANT = "example-acme"

operator = Turbopuffer(base_url=os.environ["ELACSYM_URL"], api_key=os.environ.get("ELACSYM_API_KEY", "none"))


def create_key(name: str, **scope: object) -> Turbopuffer:
    """Creates a key for the tenant, and returns a client that uses it."""
    body = {"name": name, "namespaces": [TENANT], **scope}
    secret = operator.post("/v1/admin/keys", body=body, cast_to=dict[str, Any])["key"]
    return operator.with_options(api_key=secret)


def refusal(label: str, request: Callable[[], object]) -> int:
    """Prints why a request is refused, and returns the status."""
    try:
        request()
    except APIStatusError as error:
        print(f"{label}: {error.status_code} {error.response.json()['error']}")
        return error.status_code
    raise AssertionError(f"{label}: not refused")


# Tenants and keys are extensions of the API, which the client has no methods for.
operator.post("/v1/admin/namespaces", body={"id": TENANT, "quotas": {"max_vectors": 3}}, cast_to=object)
app = create_key("example-app", role="write")
sales = create_key("example-sales", role="read", filter=["team", "Eq", "sales"], hidden_attributes=["owner"])

app.namespace(TENANT).write(
    upsert_rows=[
        {"id": 1, "title": "Price list", "team": "sales", "owner": "ada"},
        {"id": 2, "title": "Salaries", "team": "finance", "owner": "bo"},
        {"id": 3, "title": "Leads", "team": "sales", "owner": "cy"},
    ]
)
response = sales.namespace(TENANT).query(rank_by=("id", "asc"), limit=10, include_attributes=True)
visible_rows = [row.to_dict() for row in response.rows or []]
print("sales sees:", visible_rows)

statuses = [
    refusal("a fourth document", lambda: app.namespace(TENANT).write(upsert_rows=[{"id": 4}])),
    refusal("another tenant", lambda: app.namespace("example-globex").metadata()),
    refusal("a write with the read key", lambda: sales.namespace(TENANT).write(deletes=[1])),
    refusal("a hidden attribute", lambda: sales.namespace(TENANT).query(filters=("owner", "Eq", "ada"), limit=1)),
]

for path in ("keys/example-app", "keys/example-sales", f"namespaces/{TENANT}"):
    operator.delete(f"/v1/admin/{path}", cast_to=object)

assert visible_rows == [{"id": 1, "title": "Price list", "team": "sales"}, {"id": 3, "title": "Leads", "team": "sales"}]
assert statuses == [429, 403, 403, 400]
