// The cards of a namespace's usage, quotas and status.

import { isReadOnly, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, number, percent, t } from "../lib/i18n.js";
import { get, put } from "../lib/requests.js";
import { card, definitions, field, form, hint, select, submitButton } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { Tasks } from "../ui/task.js";

/** @typedef {Record<string, number | bigint | null>} Quotas */
/** @typedef {{status: string, quotas: Quotas}} Tenant */
/**
 * @typedef {object} Usage
 * @property {number} active_count
 * @property {number} storage_bytes
 * @property {number} quota_utilization
 * @property {number} total_requests
 * @property {number} total_queries
 * @property {number} total_upserts
 * @property {number} total_deletes
 * @property {number} total_embedding_tokens
 * @property {{reads: number, writes: number, bytes_read: number, bytes_stored: number}} store
 * @property {{requests: number, transfer: number, storage_per_month: number}} [cost]
 */

const QUOTA_LABELS = {
  max_vectors: t("data.documents"),
  max_storage_bytes: t("quotas.bytes"),
  max_requests_per_second: t("quotas.rate"),
  max_concurrent_queries: t("quotas.concurrent"),
  max_dimension: t("quotas.dimensions"),
  max_results_per_query: t("quotas.results"),
  max_batch_size: t("quotas.batch"),
  max_query_cost: t("quotas.cost"),
  max_tokens_per_hour: t("quotas.tokens"),
};
const STATUSES = [
  ["active", t("tenant.active")],
  ["read_only", t("readOnly")],
  ["suspended", t("tenant.suspended")],
  ["pending_deletion", t("tenant.pendingDeletion")],
];

/** @param {Page} page @param {string} name @param {() => unknown} onChange */
export function tenantCards({ panel, signal }, name, onChange) {
  const path = `/v1/admin/namespaces/${encodeURIComponent(name)}`;
  const [usage, settings] = [new Outlet(signal), new Outlet(signal)];
  /** @type {Tasks} */
  const tasks = new Tasks(panel, () => Promise.all([load(), onChange()]));

  function load() {
    return Promise.all([
      usage.load(async (signal) => usageList(await send(panel.add(t("usage"), get(`${path}/stats`)), signal))),
      settings.load(async (signal) => {
        /** @type {[Tenant, Record<string, Quotas>]} */
        const [tenant, tiers] = await Promise.all([
          send(panel.add(t("quotas"), get(path)), signal),
          send(get("/v1/admin/tiers"), signal),
        ]);
        return [quotaForm(tenant.quotas, tiers, saveQuotas), statusForm(tenant.status, saveStatus)];
      }),
    ]);
  }

  /** @param {Quotas} quotas */
  const saveQuotas = (quotas) => tasks.run(t("quotas.save"), put(`${path}/quotas`, quotas), () => t("document.saved"));

  /** @param {string} status */
  function saveStatus(status) {
    const question = status === "pending_deletion" ? t("tenant.confirmDeletion", { name }) : undefined;
    return tasks.run(t("tenant.setStatus"), put(`${path}/status`, { status }), () => t("document.saved"), question);
  }

  load();
  return [
    card(t("usage.title", { name }), usage.element),
    card(t("quotas.title", { name }), hint(t("quotas.hint")), settings.element, tasks.element),
  ];
}

/** @param {Usage} usage */
function usageList(usage) {
  const { store, cost } = usage;
  const costs = cost && [
    [t("usage.costSoFar"), number(cost.requests + cost.transfer)],
    [t("usage.costPerMonth"), number(cost.storage_per_month)],
  ];
  return definitions([
    [t("data.documents"), number(usage.active_count)],
    [t("usage.size"), bytes(usage.storage_bytes)],
    [t("usage.share"), percent(usage.quota_utilization)],
    [t("usage.requests"), number(usage.total_requests)],
    [t("health.queries"), number(usage.total_queries)],
    [t("health.rows"), number(usage.total_upserts)],
    [t("usage.deletes"), number(usage.total_deletes)],
    [t("usage.tokens"), number(usage.total_embedding_tokens)],
    [t("health.storeReads"), `${number(store.reads)} (${bytes(store.bytes_read)})`],
    [t("health.storeWrites"), number(store.writes)],
    [t("data.stored"), bytes(store.bytes_stored)],
    ...(costs ?? []),
  ]);
}

/** @param {Quotas} quotas @param {Record<string, Quotas>} tiers @param {(quotas: Quotas) => unknown} save */
function quotaForm(quotas, tiers, save) {
  const inputs = Object.entries(QUOTA_LABELS).map(([name, label]) => {
    const props = { type: "number", min: 0, step: "any", placeholder: t("quotas.unlimited"), readonly: isReadOnly };
    return { name, label, input: h("input", { ...props, value: quotas[name]?.toString() }) };
  });
  const tier = select([["", "–"], ...Object.keys(tiers)], "", (chosen) => {
    for (const { name, input } of inputs) input.value = (tiers[chosen] ?? quotas)[name]?.toString() ?? "";
  });
  /** @param {string} text */
  const limitOf = (text) => (text === "" ? null : /^\d+$/.test(text) ? BigInt(text) : Number(text));
  return form(
    () => save(Object.fromEntries(inputs.map(({ name, input }) => [name, limitOf(input.value)]))),
    h(
      "div",
      { class: "grid" },
      inputs.map(({ label, input }) => field(label, input)),
    ),
    !isReadOnly && [field(t("quotas.tier"), tier), submitButton(t("quotas.save"))],
  );
}

/** @param {string} status @param {(status: string) => unknown} save */
function statusForm(status, save) {
  const choice = select(STATUSES, status);
  choice.disabled = isReadOnly;
  return form(
    () => save(choice.value),
    field(t("tenant.status"), choice),
    !isReadOnly && submitButton(t("tenant.setStatus")),
  );
}
