// The form that sends a request to an operation.

import { exchange, isReadOnly } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { parseObject, stringify } from "../lib/json.js";
import { isWrite } from "../lib/requests.js";
import { shorten } from "../lib/schema.js";
import { field, form, hint, select, submitButton } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { requestPanel } from "../ui/request-panel.js";

const SHOWN_CHARS_MAX = 100_000;
const QUERY = { rank_by: ["id", "asc"], limit: 3, include_attributes: true };
const RECORD = { id: "1", vector: [1, 0], metadata: { title: "Moby-Dick" } };
const NEAREST = { vector: [1, 0], limit: 3 };
const QUOTAS = { max_vectors: 50000 };
const ACTIVE = { status: "active" };
const TITLE = { title: { type: "string", full_text_search: true } };

/**
 * Bodies to start from, by operation id.
 * @type {Record<string, JsonObject | undefined>}
 */
const EXAMPLES = {
  query: QUERY,
  explain: QUERY,
  estimate: QUERY,
  write: { upsert_rows: [{ id: 1, title: "Moby-Dick" }] },
  create: { schema: { id: "uint", ...TITLE } },
  mcp: { jsonrpc: "2.0", id: 1, method: "tools/list" },
  recall: { num: 10, top_k: 10 },
  updateSchema: TITLE,
  updateMetadata: { read_only: false },
  updateCompaction: { max_segments: 16 },
  setSynonyms: { synonyms: [["sofa", "couch"], { from: "laptop", to: ["macbook"] }] },
  putDocument: RECORD.metadata,
  patchDocument: { year: 1851 },
  setTtl: { ttl_seconds: 3600 },
  startCopy: { source_namespace: "tate" },
  createSnapshot: { name: "monday" },
  restoreSnapshot: { target: "snapshot-restored" },
  createBackup: { name: "monday" },
  restoreBackup: { target: "backup-restored" },
  merge: { from: "draft", dry_run: true },
  undo: { key: "importer", dry_run: true },
  erase: { ids: [1], dry_run: true },
  putAlias: { namespace: "tate" },
  addEmbedding: { source: "text", model: "e5" },
  updateEmbedding: { backfill: "running" },
  compareEmbedding: { queries: ["hiking", { text: "ships", relevant: [1] }] },
  batch: { operations: [{ op: "upsert", id: 1, metadata: RECORD.metadata }] },
  createKey: { name: "reader", role: "read", namespaces: ["tate"] },
  rotateKey: { grace_seconds: 3600 },
  setKeyQuotas: { max_namespaces: 5 },
  createTenant: { id: "acme", name: "Acme", quotas: { tier: "free" } },
  createTenantVecstore: { id: "globex", name: "Globex", quotas: { max_vectors: 10000 } },
  setQuotas: QUOTAS,
  setQuotasVecstore: QUOTAS,
  setStatus: ACTIVE,
  setStatusVecstore: ACTIVE,
  vecstoreUpsert: RECORD,
  vecstoreBatchUpsert: { records: [RECORD] },
  vecstoreBatch: { schema: TITLE, operations: [{ op: "upsert", ...RECORD }] },
  vecstoreQuery: NEAREST,
  vecstoreQueryShort: NEAREST,
  vecstoreExplain: NEAREST,
  vecstoreEstimate: NEAREST,
  vecstoreHybrid: { ...NEAREST, text_query: "moby" },
};

/** @param {string} method @param {string} path @param {Operation} operation @param {string | undefined} namespace */
export function tryForm(method, path, { operationId, parameters = [], requestBody, responses }, namespace) {
  if (responses[101]) return hint(t("reference.socket"));
  const writes = isWrite({ method, path });
  if (isReadOnly && writes) return hint(t("readOnly.explanation"));
  const inputs = parameters.map(({ name, required, schema }) => {
    const values = schema.enum?.map(String) ?? (schema.type === "boolean" && ["true", "false"]);
    // The target of a write has to be typed.
    return values ? select(["", ...values]) : h("input", { required, value: name === "ns" && !writes && namespace });
  });
  const takesFile = Object.values(requestBody?.content ?? {})[0]?.schema.format === "binary";
  const file = takesFile ? h("input", { type: "file", required: true }) : undefined;
  const body =
    requestBody && !takesFile
      ? h("textarea", { rows: 6, spellcheck: "false" }, stringify(EXAMPLES[operationId] ?? {}))
      : undefined;
  const [outcome, panel] = [new Outlet(), requestPanel()];

  /** @param {string} place */
  function valuesIn(place) {
    return Object.fromEntries(
      parameters.flatMap((parameter, at) =>
        parameter.in === place && inputs[at].value ? [[parameter.name, inputs[at].value]] : [],
      ),
    );
  }

  async function run() {
    const search = new URLSearchParams(valuesIn("query")).toString();
    const chosen = file?.files?.[0];
    const request = {
      method,
      path:
        path.replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent(valuesIn("path")[name])) + (search && `?${search}`),
      headers: { ...valuesIn("header"), ...(chosen?.type ? { "Content-Type": chosen.type } : {}) },
      body: body && parseObject(body.value),
      file: chosen,
    };
    const { status, text, json } = await exchange(panel.show(operationId, request));
    return [
      h("p", { class: status < 300 ? "notice" : "notice bad", role: "status" }, t("reference.status", { status })),
      h("pre", { tabindex: 0 }, shorten(json === undefined ? text : stringify(json), SHOWN_CHARS_MAX)),
    ];
  }

  const payload = file ?? body;
  return [
    form(
      () => outcome.submit(run),
      parameters.map(({ name }, at) => field(name, inputs[at])),
      payload && field(t("reference.body"), payload),
      submitButton(t("reference.send")),
    ),
    outcome.element,
    panel.element,
  ];
}
