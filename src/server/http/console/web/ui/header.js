// The header: navigation, namespace, server status, key and theme.

import { apiKey, fetchHealth, isReadOnly, setApiKey } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { href, navigate } from "../lib/route.js";
import { poll } from "../lib/timers.js";
import { button, select } from "./controls.js";
import { chooseNamespace } from "./namespaces.js";

const STATUS_EVERY_MS = 5_000;
const THEME = "elacsym.theme";

/**
 * Completes the header, and returns a function that points it at a page and a namespace.
 * @param {{name: string, title: string}[]} pages @param {HTMLElement} main
 */
export function mountHeader(pages, main) {
  const links = pages.map(({ title }) => h("a", {}, title));
  const picker = button("", chooseNamespace, { class: "picker" });
  const forget = button(t("key.forget"), () => {
    setApiKey("");
    navigate();
  });
  const header = /** @type {HTMLElement} */ (document.querySelector("header"));
  header.prepend(button(t("skip"), () => main.focus(), { class: "skip" }));
  header.append(
    picker,
    h("nav", {}, links),
    h(
      "div",
      { class: "row inline" },
      isReadOnly && h("span", { class: "badge" }, t("readOnly")),
      serverStatus(),
      forget,
      themeSwitch(),
    ),
  );
  /** @param {string} current @param {string | undefined} ns */
  return (current, ns) => {
    for (const [at, { name }] of pages.entries()) {
      links[at].href = href(name, { ns });
      links[at].ariaCurrent = name === current ? "page" : null;
    }
    fill(picker, ns ? t("namespaces.current", { name: ns }) : t("namespaces.title"));
    forget.hidden = !apiKey();
  };
}

function serverStatus() {
  const element = h("span", { role: "status" });
  poll(STATUS_EVERY_MS, async (timeout) => {
    const health = await fetchHealth(timeout).catch(() => null);
    const text = t(health?.status === "OK" ? "status.ok" : health ? "status.degraded" : "status.unreachable");
    element.className = health?.status === "OK" ? "badge" : "badge bad";
    // Screen readers announce every replacement.
    if (element.textContent !== text) fill(element, text);
  });
  return element;
}

function themeSwitch() {
  const { style } = document.documentElement;
  style.colorScheme = localStorage.getItem(THEME) ?? "";
  const themes = [
    ["", t("theme.system")],
    ["light", t("theme.light")],
    ["dark", t("theme.dark")],
  ];
  const element = select(themes, style.colorScheme, (theme) => {
    style.colorScheme = theme;
    localStorage.setItem(THEME, theme);
  });
  element.ariaLabel = t("theme");
  return element;
}
