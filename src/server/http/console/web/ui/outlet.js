// Outlets: parts of a page that show the result of a request, or its error.

import { apiKey, hasStatus, setApiKey } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { navigate } from "../lib/route.js";
import { shorten } from "../lib/schema.js";
import { button, field, form, hint, submitButton } from "./controls.js";

/** Announces a retry. An outage fails many outlets, and one click repeats them all. */
const retries = new EventTarget();

export class Outlet {
  element = h("div", { class: "stack" });
  #running = new AbortController();

  /** @param {AbortSignal} [signal] Cancels the running task. */
  constructor(signal) {
    signal?.addEventListener("abort", () => this.#running.abort());
  }

  /**
   * Shows the result of a task. Cancels the previous one, so responses never overtake each other.
   * @param {(signal: AbortSignal) => Promise<Child>} task
   */
  async load(task) {
    await this.#run(task, (error, signal) => {
      retries.addEventListener("retry", () => this.load(task), { signal });
      return problem(error, () => retries.dispatchEvent(new Event("retry")));
    });
  }

  /**
   * Like `load`, for a write: a second click is ignored, and nothing cancels it.
   * @param {() => Promise<Child>} task
   */
  async submit(task) {
    if (this.element.ariaBusy !== "true") await this.#run(task, (error) => problem(error));
  }

  /** @param {(signal: AbortSignal) => Promise<Child>} task @param {(error: unknown, signal: AbortSignal) => Child} onError */
  async #run(task, onError) {
    this.#running.abort();
    this.#running = new AbortController();
    const { signal } = this.#running;
    this.element.ariaBusy = "true";
    const content = await task(signal).catch((error) => onError(error, signal));
    if (signal.aborted) return;
    fill(this.element, content);
    this.element.ariaBusy = "false";
  }
}

/** @param {unknown} error @param {() => unknown} [retry] */
export function problem(error, retry) {
  if (hasStatus(error, 401)) return keyForm();
  const message = shorten(error instanceof Error ? error.message : String(error), 2000);
  return h(
    "div",
    { class: "notice bad row spread" },
    h("p", { role: "alert" }, message),
    retry && button(t("retry"), retry),
  );
}

/** @returns {HTMLElement} */
function keyForm() {
  const input = h("input", {
    type: "password",
    required: true,
    autocomplete: "off",
    pattern: "[ -~]+",
    title: t("key.format"),
  });
  const useKey = () => {
    setApiKey(input.value.trim());
    navigate();
  };
  return h(
    "div",
    { class: "card stack narrow" },
    apiKey() ? problem(t("key.wrong")) : h("p", {}, t("key.needed")),
    form(useKey, field(t("key.label"), input), submitButton(t("key.use"))),
    hint(t("key.kept")),
  );
}
