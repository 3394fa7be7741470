// Names a key in each call of the official TypeScript client that takes one, and prints the encryption of the namespaces.

import { sdk } from "../client/node/server.mjs";

const [baseURL, key_name] = process.argv.slice(2);
const client = new sdk.Turbopuffer({ apiKey: "none", baseURL, maxRetries: 0 });
const encryption = { mode: "customer-managed", key_name };
const names = ["books", "books-branch", "books-copy"];
const [books, branch, copy] = names.map((name) => client.namespace(name));

for (const id of [1, 2]) {
  await books.write({ upsert_rows: [{ id }], encryption });
}
await branch.branchFrom({ source_namespace: "books" });
await copy.copyFrom({ source_namespace: "books", dest_encryption: encryption });
const found = [];
for (const namespace of [books, branch, copy]) {
  const { rows } = await namespace.query({ rank_by: ["id", "asc"], limit: 9 });
  found.push([rows.map((row) => row.id), (await namespace.metadata()).encryption]);
}
console.log(JSON.stringify(found));
