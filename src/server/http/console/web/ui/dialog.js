// Modal dialogs.

import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { navigate } from "../lib/route.js";
import { button } from "./controls.js";

/**
 * @typedef {object} Dialog
 * @property {AbortSignal} closed
 * @property {() => void} close
 * @property {<T>(write: Promise<T>) => Promise<T>} guard Asks before closing while a write runs, and refreshes the page
 *   once the dialog has closed.
 */

/** @param {string} title @param {(dialog: Dialog) => Child} content */
export function openDialog(title, content) {
  const closing = new AbortController();
  const { signal } = closing;
  const element = h("dialog", { "aria-label": title });
  let [isWriting, hasWritten] = [false, false];
  const mayClose = () => !isWriting || confirm(t("close.confirm"));
  const close = () => mayClose() && element.close();

  /** @type {Dialog["guard"]} */
  function guard(write) {
    [isWriting, hasWritten] = [true, true];
    return write.finally(() => {
      isWriting = false;
    });
  }

  function onNavigation() {
    if (isWriting) return;
    hasWritten = false;
    element.close();
  }

  element.addEventListener("cancel", (event) => mayClose() || event.preventDefault());
  element.onclose = () => {
    closing.abort();
    element.remove();
    if (hasWritten) navigate();
  };
  addEventListener("hashchange", onNavigation, { signal });
  addEventListener("beforeunload", (event) => isWriting && event.preventDefault(), { signal });
  const head = h("div", { class: "row spread" }, h("h2", {}, title), button(t("close"), close));
  element.append(h("div", { class: "stack" }, head, content({ closed: signal, close, guard })));
  document.body.append(element);
  element.showModal();
}
