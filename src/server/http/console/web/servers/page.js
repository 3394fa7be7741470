// The servers page: all servers of the bucket, as the one that answers sees them.

import { send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { bytes, dateTime, number, t } from "../lib/i18n.js";
import { get } from "../lib/requests.js";
import { poll } from "../lib/timers.js";
import { card, definitions, hint, table } from "../ui/controls.js";
import { problem } from "../ui/outlet.js";

const REFRESH_MS = 2_000;

/**
 * @typedef {{host: string, port: number, role: string, status: string, lag_ms: number, last_heartbeat: string}} Replica
 * @typedef {{operations_pending: number, bytes_sent: number, bytes_received: number}} Progress
 */

/** @param {Page} page */
export function serversPage({ panel, signal }) {
  const request = panel.add(t("servers"), get("/v1/admin/replication"));
  const element = h("div", { class: "stack", "aria-busy": "true" });
  /** @param {AbortSignal} timeout */
  async function refresh(timeout) {
    const load = async () => cards(await send(request, timeout));
    const next = h("div", { class: "stack" }, await load().catch((error) => problem(error)));
    // An unchanged alert must not be announced again.
    if (!next.isEqualNode(element.firstChild)) fill(element, next);
    element.ariaBusy = "false";
  }
  poll(REFRESH_MS, refresh, signal);
  return h("div", { class: "columns" }, element, panel.element);
}

/** @param {{enabled: boolean, stats: Progress, replicas: Replica[]}} reply */
function cards({ enabled, stats, replicas }) {
  if (!enabled) return card(t("servers"), hint(t("servers.off")));
  const columns = [t("servers.address"), t("servers.role"), t("servers.status"), t("servers.lag"), t("servers.seen")];
  const rows = replicas.map(({ host, port, role, status, lag_ms, last_heartbeat }) => [
    h("code", {}, host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`),
    role,
    h("span", { class: ["Connected", "Syncing"].includes(status) ? "badge" : "badge bad" }, status),
    number(lag_ms),
    dateTime(last_heartbeat),
  ]);
  const progress = definitions([
    [t("servers.pending"), number(stats.operations_pending)],
    [t("servers.sent"), bytes(stats.bytes_sent)],
    [t("servers.received"), bytes(stats.bytes_received)],
  ]);
  return [
    card(t("servers"), hint(t("servers.hint")), table(t("servers"), columns, rows)),
    card(t("servers.own"), progress),
  ];
}
