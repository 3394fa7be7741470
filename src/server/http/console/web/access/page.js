// The access page: API keys, the quotas and usage of a namespace, and the audit log.

import { h } from "../lib/dom.js";
import { dateTime, t } from "../lib/i18n.js";
import { card, hint, table } from "../ui/controls.js";
import { pagedList } from "../ui/task.js";
import { keysCard } from "./keys.js";
import { tenantCards } from "./tenant.js";

/** @typedef {{at: string, actor: string, action: string, target: string}} AuditEntry */

/** @param {Page} page */
export function accessPage(page) {
  // A suspended namespace does not open, and this is the page that ends the suspension.
  const name = page.namespace?.name ?? page.params.get("ns");
  const audit = pagedList(page, t("audit"), "/v1/admin/audit", auditTable);
  const cards = [
    keysCard(page, audit.load),
    name && tenantCards(page, name, audit.load),
    card(t("audit"), audit.element),
  ];
  audit.load();
  return h("div", { class: "columns" }, h("div", { class: "stack" }, cards), page.panel.element);
}

/** @param {{entries: AuditEntry[], next_cursor?: string}} reply */
function auditTable({ entries }) {
  if (entries.length === 0) return hint(t("audit.none"));
  return table(
    t("audit"),
    [t("audit.time"), t("audit.actor"), t("audit.action"), t("audit.target")],
    entries.map(({ at, actor, action, target }) => [dateTime(at), actor, h("code", {}, action), target]),
  );
}
