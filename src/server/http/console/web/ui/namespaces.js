// Finding, opening and choosing namespaces.

import { send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { get, v1 } from "../lib/requests.js";
import { currentRoute, href, navigate } from "../lib/route.js";
import { attributesOf } from "../lib/schema.js";
import { typingPause } from "../lib/timers.js";
import { field, hint } from "./controls.js";
import { openDialog } from "./dialog.js";
import { Outlet } from "./outlet.js";

const LISTED_MAX = 50;

/** @param {string} prefix @param {number} count @param {AbortSignal} signal */
export async function listNamespaces(prefix, count, signal) {
  /** @type {{namespaces: {id: string}[]}} */
  const reply = await send(get(`/v1/namespaces?${new URLSearchParams({ prefix, page_size: String(count) })}`), signal);
  return reply.namespaces.map(({ id }) => id);
}

/** @param {string} name @param {AbortSignal} signal @returns {Promise<Namespace>} */
export async function openNamespace(name, signal) {
  /** @type {[Record<string, AttributeConfig>, Stats]} */
  const [schema, stats] = await Promise.all([
    send(get(v1(name, "schema")), signal),
    send(get(v1(name, "stats")), signal),
  ]);
  return { name, idType: schema.id?.type, attributes: attributesOf(schema), stats };
}

/** Opens the list of namespaces. A bucket may hold millions, so it is searched by prefix. */
export function chooseNamespace() {
  openDialog(t("namespaces.title"), ({ closed, close }) => {
    const outlet = new Outlet(closed);
    const prefix = h("input", { type: "search", autofocus: true });
    const list = () =>
      outlet.load(async (signal) => {
        await typingPause(signal);
        const names = await listNamespaces(prefix.value.trim(), LISTED_MAX, signal);
        const links = names.map((ns) =>
          h("li", {}, h("a", { href: href(currentRoute().name, { ns }), onclick: close }, ns)),
        );
        return [
          names.length > 0 ? h("ul", { class: "links" }, links) : hint(t("namespaces.none")),
          names.length === LISTED_MAX && hint(t("namespaces.more", { count: LISTED_MAX })),
        ];
      });
    prefix.oninput = list;
    list();
    return [field(t("namespaces.prefix"), prefix), outlet.element];
  });
}

/**
 * Builds a link to a page of a namespace.
 * @param {string} page @param {string} ns
 */
export function namespaceLink(page, ns) {
  const address = href(page, { ns });
  // The address may be the current one, which a plain link would not reload.
  return h("a", { href: address, onclick: () => navigate(address) }, t("data.open", { name: ns }));
}

/**
 * Builds a field for the name of a namespace.
 * @param {string} value
 */
export function nameInput(value = "") {
  return h("input", {
    value,
    required: true,
    pattern: "(?!\\.\\.?$)[\\w.\\-]{1,128}",
    title: t("namespaces.format"),
    autocapitalize: "off",
  });
}
