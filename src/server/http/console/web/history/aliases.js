// The card that points aliases at a namespace.

import { isReadOnly, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { get, put, remove } from "../lib/requests.js";
import { button, card, field, form, hint, submitButton, table } from "../ui/controls.js";
import { nameInput, namespaceLink } from "../ui/namespaces.js";
import { Outlet } from "../ui/outlet.js";
import { Tasks } from "../ui/task.js";

const LISTED_MAX = 1_000;

/** @typedef {{name: string, namespace: string}} Alias */

/** @param {string} name */
const pathOf = (name) => `/v1/aliases/${encodeURIComponent(name)}`;

/** @param {NamespacePage} page */
export function aliasesCard({ namespace, panel, signal }) {
  const list = new Outlet(signal);
  /** @type {Tasks} */
  const tasks = new Tasks(panel, () => list.load(aliasTable));
  const name = nameInput();
  /** @type {Alias[]} */
  let known = [];

  /** @param {string} alias */
  function point(alias) {
    const from = known.find((other) => other.name === alias)?.namespace;
    const words = { alias, name: namespace.name, from: from ?? "" };
    const request = put(pathOf(alias), { namespace: namespace.name, if_namespace: from });
    const question = from && from !== namespace.name ? t("aliases.confirm", words) : undefined;
    return tasks.run(t("aliases.point"), request, () => t("aliases.pointed", words), question);
  }

  /** @param {string} alias */
  function deleteAlias(alias) {
    const done = () => t("aliases.deleted", { alias });
    const question = t("aliases.confirmDelete", { alias });
    return tasks.run(t("aliases.delete"), remove(pathOf(alias)), done, question);
  }

  /** @param {AbortSignal} signal */
  async function aliasTable(signal) {
    /** @type {{aliases: Alias[]}} */
    const { aliases } = await send(get(`/v1/aliases?page_size=${LISTED_MAX}`), signal);
    known = aliases;
    const rows = aliases.map((alias) => [
      h("bdi", {}, alias.name),
      namespaceLink("history", alias.namespace),
      !isReadOnly &&
        (alias.namespace === namespace.name
          ? button(t("aliases.delete"), () => deleteAlias(alias.name))
          : button(t("aliases.point"), () => point(alias.name))),
    ]);
    return rows.length > 0 && table(t("aliases"), [t("aliases.name"), t("aliases.target"), t("hits.actions")], rows);
  }

  list.load(aliasTable);
  return card(
    t("aliases"),
    hint(t("aliases.hint")),
    list.element,
    !isReadOnly && form(() => point(name.value), field(t("aliases.name"), name), submitButton(t("aliases.point"))),
    tasks.element,
  );
}
