"""Like encryption.mjs, with the Python client of a year ago, whose form is `cmek`."""

import json
import sys

import turbopuffer

url, key_name = sys.argv[1:]
client = turbopuffer.Turbopuffer(api_key="none", base_url=url, max_retries=0)
encryption = {"cmek": {"key_name": key_name}}
books, copy = client.namespace("books"), client.namespace("books-copy")

for id in (1, 2):
    books.write(upsert_rows=[{"id": id}], encryption=encryption)
copy.write(copy_from_namespace="books", encryption=encryption)
found = []
for namespace in (books, copy):
    rows = namespace.query(rank_by=("id", "asc"), top_k=9).rows
    found.append([[row.id for row in rows], namespace.metadata().encryption.to_dict()])
print(json.dumps(found))
