// The card that edits synonyms, as lines of text.

import { isReadOnly, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { get, put, v1 } from "../lib/requests.js";
import { card, field, form, hint, submitButton } from "../ui/controls.js";
import { Outlet } from "../ui/outlet.js";
import { Tasks } from "../ui/task.js";

/** @typedef {string[] | {from: string[], to: string[]}} Rule */

/** @param {NamespacePage} page */
export function synonymsCard({ namespace, panel, signal }) {
  const path = v1(namespace.name, "config/synonyms");
  const outlet = new Outlet(signal);
  const tasks = new Tasks(panel);
  outlet.load(async (signal) => {
    /** @type {{synonyms: Rule[]}} */
    const { synonyms } = await send(panel.add(t("synonyms"), get(path)), signal);
    const placeholder = "sofa, couch\nlaptop => macbook, thinkpad";
    const text = h("textarea", { rows: 4, placeholder, readonly: isReadOnly }, synonyms.map(lineOf).join("\n"));
    const request = () => put(path, { synonyms: rulesOf(text.value) });
    const save = () => tasks.run(t("synonyms.save"), request, () => t("document.saved"));
    return form(save, field(t("synonyms.rules"), text), !isReadOnly && submitButton(t("synonyms.save")));
  });
  return card(t("synonyms"), hint(t("synonyms.hint")), outlet.element, tasks.element);
}

/** @param {Rule} rule */
function lineOf(rule) {
  /** @param {string[]} phrases */
  const list = (phrases) => phrases.map((phrase) => phrase.replace(/\s+/g, " ").replace(/[\\,#]/g, "\\$&")).join(", ");
  return Array.isArray(rule) ? list(rule) : `${list(rule.from)} => ${list(rule.to)}`;
}

/**
 * Reads the format of Solr and Elasticsearch, in which `#` begins a line of comment and a backslash escapes a sign.
 * @param {string} text @returns {Rule[]}
 */
function rulesOf(text) {
  /** @param {string} side */
  const list = (side) =>
    (side.match(/(\\.|[^,])+/g) ?? []).map((phrase) => phrase.replace(/\\(.)/g, "$1").trim()).filter(Boolean);
  return text.split("\n").flatMap((line, at) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [from, to, ...rest] = line.split("=>").map(list);
    if (rest.length > 0 || (to ? from.length === 0 || to.length === 0 : from.length < 2))
      throw new Error(t("synonyms.invalid", { line: String(at + 1), text: line }));
    return [to ? { from, to } : from];
  });
}
