// The entry point: renders the page that the address names.

import { accessPage } from "./access/page.js";
import { acceptDrops } from "./data/import.js";
import { dataPage } from "./data/page.js";
import { healthPage } from "./health/page.js";
import { historyPage } from "./history/page.js";
import { hasStatus } from "./lib/api.js";
import { h } from "./lib/dom.js";
import { language, t } from "./lib/i18n.js";
import { currentRoute, href } from "./lib/route.js";
import { mapPage } from "./map/page.js";
import { referencePage } from "./reference/page.js";
import { searchPage } from "./search/page.js";
import { serversPage } from "./servers/page.js";
import { card } from "./ui/controls.js";
import { mountHeader } from "./ui/header.js";
import { listNamespaces, openNamespace } from "./ui/namespaces.js";
import { Outlet, problem } from "./ui/outlet.js";
import { requestPanel } from "./ui/request-panel.js";

/** @type {{name: string, title: string, render: (page: Page) => Child | Promise<Child>, isPublic?: boolean}[]} */
const pages = [
  { name: "search", title: t("search"), render: withNamespace(searchPage) },
  { name: "map", title: t("map"), render: withNamespace(mapPage) },
  { name: "data", title: t("data"), render: dataPage },
  { name: "history", title: t("history"), render: withNamespace(historyPage) },
  { name: "access", title: t("access"), render: accessPage },
  { name: "servers", title: t("servers"), render: serversPage },
  { name: "health", title: t("health"), render: healthPage, isPublic: true },
  { name: "reference", title: t("reference"), render: referencePage, isPublic: true },
];

const outlet = new Outlet();
const heading = h("h1", { class: "visually-hidden" });
const main = h("main", { tabindex: -1 }, heading, outlet.element);
const updateHeader = mountHeader(pages, main);

/** @param {(page: NamespacePage) => Child | Promise<Child>} render @returns {(page: Page) => Child | Promise<Child>} */
function withNamespace(render) {
  return ({ namespace, ...page }) =>
    namespace
      ? render({ namespace, ...page })
      : card(t("empty.title"), h("p", {}, t("empty.text")), h("a", { href: href("data") }, t("import")));
}

async function show() {
  const { name, params } = currentRoute();
  const page = pages.find((page) => page.name === name) ?? pages[0];
  heading.textContent = page.title;
  document.title = `${page.title} · Elacsym`;
  let ns = params.get("ns") ?? undefined;
  updateHeader(page.name, ns);
  await outlet.load(async (signal) => {
    let namespace = null;
    let failure = null;
    try {
      // After a deletion, another namespace must not take the place of the deleted one.
      if (!params.has("deleted")) ns ??= (await listNamespaces("", 1, signal))[0];
      if (ns) params.set("ns", ns);
      if (ns) namespace = await openNamespace(ns, signal);
    } catch (error) {
      if (signal.aborted || hasStatus(error, 0) || (hasStatus(error, 401) && !page.isPublic)) throw error;
      // The rest of the page may be the way to restore or diagnose the namespace.
      failure = problem(error);
    }
    updateHeader(page.name, ns);
    return [failure, await page.render({ namespace, params, signal, panel: requestPanel() })];
  });
  /** @type {HTMLElement} */
  const first = main.querySelector("[autofocus]") ?? main;
  first.focus({ preventScroll: true });
}

document.documentElement.lang = language;
document.body.append(main);
addEventListener("hashchange", (event) => {
  if (event.newURL !== event.oldURL) scrollTo(0, 0);
  show();
});
acceptDrops();
show();
