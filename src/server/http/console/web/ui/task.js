// Changes that a card starts, and lists that come in pages.

import { send, sendAndWait } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { get } from "../lib/requests.js";
import { button, hint, success } from "./controls.js";
import { Outlet } from "./outlet.js";

const PAGE_ITEMS = 20;

/** The changes of one card, and the place that shows their outcome. */
export class Tasks {
  #outcome = new Outlet();
  element = this.#outcome.element;
  #panel;
  #onChange;

  /** @param {RequestPanel} panel @param {() => unknown} [onChange] Reloads what a change outdates. */
  constructor(panel, onChange) {
    this.#panel = panel;
    this.#onChange = onChange;
    this.element.tabIndex = -1;
  }

  /**
   * Sends a request, after asking `question` if there is one, and shows what `describe` makes of the reply.
   * @template Reply
   * @param {string} label
   * @param {ApiRequest | (() => ApiRequest)} request A function may throw for invalid input.
   * @param {(reply: Reply) => Child} describe
   * @param {string} [question]
   */
  async run(label, request, describe, question) {
    if (question && !confirm(question)) return;
    await this.#outcome.submit(async () => {
      const shown = this.#panel.show(label, typeof request === "function" ? request() : request);
      fill(this.element, hint(t("working")));
      const content = describe(await sendAndWait(shown));
      await this.#onChange?.();
      return typeof content === "string" ? success(content) : content;
    });
    // The button may have gone with its row.
    if (document.activeElement === document.body) this.element.focus();
  }
}

/**
 * Builds a list that is read with `cursor`. `load` shows its first page.
 * @template {{next_cursor?: string}} Reply
 * @param {Page} page @param {string} label @param {string} path @param {(reply: Reply) => Child} render
 */
export function pagedList({ panel, signal }, label, path, render) {
  const outlet = new Outlet(signal);
  outlet.element.tabIndex = -1;

  /** @param {string} [cursor] */
  function load(cursor) {
    const parameters = new URLSearchParams({ page_size: String(PAGE_ITEMS), ...(cursor && { cursor }) });
    return outlet.load(async (signal) => {
      /** @type {Reply} */
      const reply = await send(panel.add(label, get(`${path}?${parameters}`)), signal);
      return [render(reply), pageButtons(cursor, reply.next_cursor, (next) => turnTo(next))];
    });
  }

  /** @param {string} [cursor] @returns {void} */
  function turnTo(cursor) {
    load(cursor);
    outlet.element.focus();
  }

  return { element: outlet.element, load: () => load() };
}

/**
 * Builds the buttons of a list that can only be read forwards.
 * @param {string | undefined} cursor @param {string | undefined} next @param {(cursor?: string) => unknown} turnTo
 */
export function pageButtons(cursor, next, turnTo) {
  return (
    Boolean(cursor || next) &&
    h(
      "div",
      { class: "row spread" },
      button(t("page.first"), () => turnTo(), { disabled: !cursor }),
      button(t("page.next"), () => turnTo(next), { disabled: !next }),
    )
  );
}
