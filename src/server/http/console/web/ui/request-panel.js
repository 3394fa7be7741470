// The panel that shows the requests of a page as code.

import { apiKey, baseUrl, hasLongIntegers } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { shorten } from "../lib/schema.js";
import { snippets } from "../lib/snippets.js";
import { button, field, select } from "./controls.js";

/** Characters on display; the clipboard gets all. */
const SHOWN_CHARS_MAX = 20_000;

let preferredLanguage = "curl";

/** @returns {RequestPanel} */
export function requestPanel() {
  /** @type {Map<string, ApiRequest>} */
  const requests = new Map();
  const labels = select([], "", render);
  const languages = select(Object.keys(snippets), preferredLanguage, (language) => {
    preferredLanguage = language;
    render();
  });
  const code = h("pre", { tabindex: 0, dir: "ltr" });
  const status = h("p", { class: "hint", role: "status" });
  const element = h(
    "div",
    { class: "card stack request", role: "group", "aria-label": t("request.title"), hidden: true },
    h(
      "div",
      { class: "row" },
      field(t("request.title"), labels),
      field(t("request.language"), languages),
      button(t("request.copy"), copy),
    ),
    code,
    status,
  );

  function text() {
    const request = requests.get(labels.value);
    return request ? snippets[languages.value](request, { baseUrl, hasLongIntegers, hasKey: apiKey() !== "" }) : "";
  }

  function render() {
    fill(code, shorten(text(), SHOWN_CHARS_MAX));
    fill(status);
  }

  async function copy() {
    try {
      await navigator.clipboard.writeText(text());
      fill(status, t("request.copied"));
    } catch {
      // Browsers offer the clipboard only over HTTPS and on localhost.
      fill(code, text());
      getSelection()?.selectAllChildren(code);
      fill(status, t("request.selected"));
    }
  }

  /** @param {string} label @param {ApiRequest} request */
  function add(label, request, isSelected = false) {
    if (!requests.has(label)) labels.append(h("option", { value: label }, label));
    requests.set(label, request);
    element.hidden = false;
    if (isSelected) labels.value = label;
    if (labels.value === label) render();
    return request;
  }

  return { element, add, show: (label, request) => add(label, request, true) };
}
