// Labelled controls and containers.

import { h } from "../lib/dom.js";

/** @param {Child} label @param {() => unknown} onclick @param {import("../lib/dom.js").Props} props */
export function button(label, onclick, props = {}) {
  return h("button", { type: "button", onclick: () => onclick(), ...props }, label);
}

/** @param {string} label */
export function submitButton(label) {
  return h("button", { class: "primary" }, label);
}

/** @param {string} label @param {HTMLElement} control */
export function field(label, control) {
  return h("label", { class: "field" }, h("span", {}, label), control);
}

/** @param {Child} label @param {boolean} checked @param {(checked: boolean) => unknown} onChange */
export function checkbox(label, checked, onChange) {
  const input = h("input", { type: "checkbox", checked });
  input.onchange = () => onChange(input.checked);
  return h("label", { class: "check" }, input, label);
}

/**
 * @param {(string | string[])[]} options Values, or pairs of value and label.
 * @param {string} [chosen]
 * @param {(value: string) => unknown} [onChange]
 */
export function select(options, chosen, onChange) {
  const pairs = options.map((option) => (typeof option === "string" ? [option, option] : option));
  const element = h(
    "select",
    {},
    pairs.map(([value, label]) => h("option", { value, selected: value === chosen }, label)),
  );
  element.onchange = () => onChange?.(element.value);
  return element;
}

/** @param {() => unknown} onSubmit @param {Child[]} children */
export function form(onSubmit, ...children) {
  const element = h("form", { class: "row" }, children);
  element.onsubmit = (event) => {
    event.preventDefault();
    onSubmit();
  };
  return element;
}

/** @param {string} title @param {Child[]} children */
export function card(title, ...children) {
  return h("section", { class: "card stack", "aria-label": title }, h("h2", {}, title), children);
}

/** @param {Child[]} children */
export function hint(...children) {
  return h("p", { class: "hint" }, children);
}

/** @param {Child[]} children */
export function success(...children) {
  return h("p", { class: "notice", role: "status" }, children);
}

/**
 * Builds a table that scrolls sideways, also by keyboard.
 * @param {string} label @param {string[]} columns @param {Child[][]} rows
 */
export function table(label, columns, rows) {
  const head = h(
    "thead",
    {},
    h(
      "tr",
      {},
      columns.map((column) => h("th", { scope: "col" }, column)),
    ),
  );
  const body = h(
    "tbody",
    {},
    rows.map((cells) =>
      h(
        "tr",
        {},
        cells.map((cell) => h("td", { dir: "auto" }, cell)),
      ),
    ),
  );
  return h("div", { class: "scroll", role: "group", tabindex: 0, "aria-label": label }, h("table", {}, head, body));
}

/** @param {Child[][]} pairs */
export function definitions(pairs) {
  return h(
    "dl",
    {},
    pairs.map(([term, value]) => [h("dt", {}, term), h("dd", { dir: "auto" }, value)]),
  );
}

/**
 * Builds a disclosure whose content is made when it first opens.
 * @param {Child} summary @param {() => Child} content
 */
export function disclosure(summary, content) {
  const element = h("details", {}, h("summary", {}, summary));
  element.addEventListener("toggle", () => element.append(h("div", { class: "stack" }, content())), { once: true });
  return element;
}
