// Renders a request as a program. The key is read from the environment, never written out.

import { fields, LONG_INTEGER, stringify } from "./json.js";

/** @typedef {{baseUrl: string, hasKey: boolean, hasLongIntegers: boolean}} Server */

const PYTHON_KEYWORDS = { true: "True", false: "False", null: "None" };
/** The fields of a query that both official clients accept. */
const CLIENT_FIELDS = new Set([
  ...["rank_by", "filters", "limit", "offset", "include_attributes", "exclude_attributes", "compute_attributes"],
  ...["aggregate_by", "group_by", "queries", "rerank_by"],
]);

/** @type {Record<string, (request: ApiRequest, server: Server) => string>} */
export const snippets = {
  JSON: (request) => (request.body ? stringify(request.body) : `${request.method} ${request.path}`),
  curl,
  Python: (request, server) => (clientNamespace(request) ? pythonClient : pythonHttp)(request, server),
  TypeScript(request, server) {
    // The client would round a 64-bit integer.
    const isExact = !server.hasLongIntegers && !LONG_INTEGER.test(stringify(request.body ?? null));
    // Its types lack fused pages and the aggregates that are extensions.
    const { rerank_by, aggregate_by = null } = request.body ?? {};
    const isTyped = !rerank_by && !/"(Min|Max|Avg|ApproxPercentile)"/.test(stringify(aggregate_by));
    return (clientNamespace(request) && isExact && isTyped ? typeScriptClient : typeScriptHttp)(request, server);
  },
};

/**
 * Returns the namespace of a query that the official clients can send.
 * @param {ApiRequest} request
 */
function clientNamespace({ path, body = {} }) {
  const name = /^\/v2\/namespaces\/([\w.-]+)\/query$/.exec(path)?.[1];
  return name && fields(body).every(([field]) => CLIENT_FIELDS.has(field)) ? name : "";
}

/** @param {ApiRequest} request */
function headersOf({ body, headers }) {
  return Object.entries({ ...(body && { "Content-Type": "application/json" }), ...headers });
}

/** @param {(string | false | undefined)[]} parts */
function lines(...parts) {
  return parts.filter((part) => typeof part === "string").join("\n");
}

/** @param {string} text */
function shellWord(text) {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}

/** @param {ApiRequest} request @param {Server} server */
function curl(request, { baseUrl, hasKey }) {
  return [
    `curl -sg -X ${request.method} ${shellWord(baseUrl + request.path)}`,
    hasKey && `-H "Authorization: Bearer $ELACSYM_API_KEY"`,
    ...headersOf(request).map(([name, value]) => `-H ${shellWord(`${name}: ${value}`)}`),
    request.file && `-T ${shellWord(`./${request.file.name}`)}`,
    // A here-document has no length limit, and no line of JSON can end it.
    request.body && `--data-binary @- <<'JSON'\n${stringify(request.body)}\nJSON`,
  ]
    .filter(Boolean)
    .join(" \\\n  ");
}

/** @param {Json} value */
function python(value) {
  return stringify(value, PYTHON_KEYWORDS).replaceAll("\n", "\n    ");
}

/** @param {ApiRequest} request @param {Server} server */
function pythonClient(request, { baseUrl, hasKey }) {
  const { body = {} } = request;
  return lines(
    hasKey && "import os",
    "from turbopuffer import Turbopuffer\n",
    "client = Turbopuffer(",
    `    base_url=${python(baseUrl)},`,
    `    api_key=${hasKey ? 'os.environ["ELACSYM_API_KEY"]' : '"unused"'},`,
    ")",
    `response = client.namespace(${python(clientNamespace(request))}).${body.queries ? "multi_query" : "query"}(`,
    ...fields(body).map(([name, value]) => `    ${name}=${python(value)},`),
    ")",
    "print(response.to_json())",
  );
}

/** @param {ApiRequest} request @param {Server} server */
function pythonHttp(request, { baseUrl, hasKey }) {
  return lines(
    request.body && "import json",
    hasKey && "import os",
    "from urllib.request import Request, urlopen\n",
    "request = Request(",
    `    ${python(baseUrl + request.path)},`,
    `    method=${python(request.method)},`,
    request.body && `    data=json.dumps(${python(request.body)}).encode(),`,
    request.file && `    data=open(${python(request.file.name)}, "rb"),`,
    ")",
    ...headersOf(request).map(([name, value]) => `request.add_header(${python(name)}, ${python(value)})`),
    hasKey && `request.add_header("Authorization", "Bearer " + os.environ["ELACSYM_API_KEY"])`,
    "print(urlopen(request).read().decode())",
  );
}

/** @param {ApiRequest} request @param {Server} server */
function typeScriptClient(request, { baseUrl, hasKey }) {
  const { body = {} } = request;
  return lines(
    'import { Turbopuffer } from "@turbopuffer/turbopuffer";\n',
    "const client = new Turbopuffer({",
    `  baseURL: ${stringify(baseUrl)},`,
    `  apiKey: ${hasKey ? "process.env.ELACSYM_API_KEY" : '"unused"'},`,
    "});",
    `const namespace = client.namespace(${stringify(clientNamespace(request))});`,
    `const response = await namespace.${body.queries ? "multiQuery" : "query"}(${stringify(body)});`,
    "console.log(JSON.stringify(response, null, 2));",
  );
}

/** @param {ApiRequest} request @param {Server} server */
function typeScriptHttp(request, { baseUrl, hasKey }) {
  const headers = headersOf(request).map(([name, value]) => `    ${stringify(name)}: ${stringify(value)},`);
  if (hasKey) headers.push('    "Authorization": "Bearer " + process.env.ELACSYM_API_KEY,');
  return lines(
    request.file && 'import { openAsBlob } from "node:fs";\n',
    `const response = await fetch(${stringify(baseUrl + request.path)}, {`,
    `  method: ${stringify(request.method)},`,
    headers.length > 0 && lines("  headers: {", ...headers, "  },"),
    request.body && `  body: \`${stringify(request.body).replace(/[\\`]|\$(?=\{)/g, "\\$&")}\`,`,
    request.file && `  body: await openAsBlob(${stringify(request.file.name)}),`,
    "});",
    "console.log(await response.text());",
  );
}
