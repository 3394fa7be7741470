// The card that lists the versions of a document.

import { send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { dateTime, t } from "../lib/i18n.js";
import { get, v1 } from "../lib/requests.js";
import { card, field, form, hint, submitButton, table } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { changeName, changeOf } from "./differences.js";

/** @typedef {{seq: number, timestamp: string, key?: string, change: string, document?: Row}} Version */

/** @param {NamespacePage} page */
export function versionsCard({ namespace, panel, params, signal }) {
  const outlet = new Outlet(signal);
  const id = h("input", { required: true, value: params.get("id") ?? "" });

  function load() {
    const typed = namespace.idType === "string" ? id.value : id.value.trim();
    const request = get(v1(namespace.name, `documents/${encodeURIComponent(typed)}/history`));
    outlet.load(async (signal) => {
      /** @type {{versions: Version[], before?: Row, since_seq: number}} */
      const { versions, before, since_seq } = await send(panel.show(t("versions"), request), signal);
      const rows = versions.map(({ seq, timestamp, key, change, document }, at) => [
        String(seq),
        dateTime(timestamp),
        key,
        changeName(change),
        changeOf(namespace, at + 1 < versions.length ? versions[at + 1].document : before, document),
      ]);
      const columns = [t("versions.seq"), t("audit.time"), t("keys.key"), t("differences.change")];
      return [
        rows.length > 0 && table(t("versions"), [...columns, t("differences.values")], rows),
        hint(t(rows.length > 0 ? "versions.complete" : "versions.none", { seq: String(since_seq) })),
      ];
    });
  }

  if (id.value) load();
  return card(t("versions"), form(load, field(t("data.id"), id), submitButton(t("versions.show"))), outlet.element);
}
