// A client of Node's gRPC library, generated from the .proto files: node client.mjs ADDRESS

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const require = createRequire(`${process.env.ELACSYM_TEST_NODE}/`);
const grpc = require("@grpc/grpc-js");
const includeDirs = [fileURLToPath(new URL("../../../proto", import.meta.url))];
const definition = require("@grpc/proto-loader").loadSync("elacsym/v1/search.proto", { includeDirs, longs: Number });
const { SearchService } = grpc.loadPackageDefinition(definition).elacsym.v1;
const client = new SearchService(process.argv[2], grpc.credentials.createInsecure());

const namespace = "node";
const report = await promisify((done) => {
  const stream = client.bulkLoad(done);
  for (const number of [1, 2, 3]) {
    const attributes = { title: { stringValue: `Book ${number}` } };
    stream.write({ namespace, documents: [{ id: { number }, vector: [1, number], attributes }] });
  }
  stream.end();
})();
assert.equal(report.rowsUpserted, 3);

const query = { rankBy: { ann: { vector: [0, 1] } }, limit: 2, includeAttributes: ["title"] };
const [response] = await client.streamQuery({ namespace, query }).toArray();
const titles = response.results[0].rows.map((row) => row.attributes.title.stringValue);
assert.deepEqual(titles, ["Book 3", "Book 2"]);

const missing = promisify(client.query.bind(client))({ namespace: "missing", query });
await assert.rejects(missing, (error) => error.metadata.get("elacsym-error-type")[0] === "namespace_not_found");
client.close();
