"""Tries new prices in a branch, previews the merge, and merges them back."""

import os
from typing import Any

from turbopuffer import Turbopuffer

SHOP, SALE = "example-shop", "example-sale"

client = Turbopuffer(base_url=os.environ["ELACSYM_URL"], api_key=os.environ.get("ELACSYM_API_KEY", "none"))
shop, sale = client.namespace(SHOP), client.namespace(SALE)


def show_prices(label: str) -> dict[object, object]:
    """Prints and returns the prices of the shop."""
    response = shop.query(rank_by=("id", "asc"), limit=10, include_attributes=["price"])
    prices: dict[object, object] = {row.id: row["price"] for row in response.rows or []}
    print(f"{label}: {prices}")
    return prices


def merge(**options: object) -> dict[str, Any]:
    """Merges the sale into the shop, by an extension of the API that the client has no method for."""
    return client.post(f"/v1/namespaces/{SHOP}/merge", body={"from": SALE, **options}, cast_to=dict[str, Any])


shop.write(upsert_rows=[{"id": "jam", "price": 10}, {"id": "tea", "price": 20}])

# A branch shares the files of its source. From here on, each changes without the other.
sale.branch_from(source_namespace=SHOP)
sale.write(patch_rows=[{"id": "jam", "price": 8}, {"id": "tea", "price": 16}])
shop.write(patch_rows=[{"id": "tea", "price": 25}])

preview = merge(dry_run=True)
print("both sides changed:", preview["conflict_ids"])
prices_before = show_prices("after the dry run")

merge(on_conflict="ours")  # In a conflict, the shop keeps its document.
prices_after = show_prices("after the merge")

sale.delete_all()
shop.delete_all()

assert preview["conflict_ids"] == ["tea"]
assert prices_before == {"jam": 10, "tea": 25}
assert prices_after == {"jam": 8, "tea": 25}
