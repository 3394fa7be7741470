// The health page: live metrics of the server, and the storage and recall of a namespace.

import { fetchHealth, isReadOnly, send } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { percent, t } from "../lib/i18n.js";
import { get, post, v1 } from "../lib/requests.js";
import { isVector } from "../lib/schema.js";
import { poll } from "../lib/timers.js";
import { button, card, checkbox, hint, success } from "../ui/controls.js";
import { Outlet, problem } from "../ui/outlet.js";
import { followerCard } from "./follower.js";
import { parseScrape } from "./metrics.js";
import { storagePicture } from "./storage.js";
import { HISTORY, tiles } from "./tiles.js";

const REFRESH_MS = 2_000;
const RECALL_SEARCHES = 25;

/** @param {Page} page */
export function healthPage({ namespace, panel, signal }) {
  let isLive = true;
  /** @type {import("./tiles.js").Reading[]} */
  let readings = [];
  const metrics = panel.add(t("health.metrics"), get("/metrics"));
  panel.add(t("health"), get("/health"));

  /**
   * Builds a part that refreshes itself.
   * @param {(timeout: AbortSignal) => Promise<Child>} render
   */
  function live(render) {
    const element = h("div", { class: "stack", "aria-busy": "true" });
    /** @param {AbortSignal} timeout */
    async function refresh(timeout) {
      if (!isLive) return;
      const next = h("div", { class: "stack" }, await render(timeout).catch((error) => problem(error)));
      // An unchanged alert must not be announced again.
      if (!next.isEqualNode(element.firstChild)) fill(element, next);
      element.ariaBusy = "false";
    }
    poll(REFRESH_MS, refresh, signal);
    return element;
  }

  /** @param {AbortSignal} timeout */
  async function scrape(timeout) {
    const scrape = parseScrape(await send(metrics, timeout));
    readings = [...readings.slice(-HISTORY), { scrape, seconds: performance.now() / 1000 }];
    return tiles(readings);
  }

  /** @param {Namespace} namespace */
  function storage(namespace) {
    const stats = panel.add(t("storage"), get(v1(namespace.name, "stats")));
    const picture = live(async (timeout) => storagePicture(await send(stats, timeout)));
    return card(
      t("storage.title", { name: namespace.name }),
      hint(t("storage.hint")),
      picture,
      maintenance(namespace, panel),
    );
  }

  /** @param {Namespace} namespace */
  function follower(namespace) {
    const metadata = get(v1(namespace.name, "metadata"));
    return live(async (timeout) => followerCard(await send(metadata, timeout)));
  }

  const pause = checkbox(t("health.live"), isLive, (isOn) => {
    isLive = isOn;
  });
  const server = [
    h("div", { class: "row spread" }, h("h2", {}, t("health.server")), pause),
    live(async (timeout) => verdict(await fetchHealth(timeout))),
    live(scrape),
  ];
  return h(
    "div",
    { class: "columns" },
    h("div", { class: "stack" }, server, namespace && [storage(namespace), follower(namespace)]),
    panel.element,
  );
}

/** @param {Health} health */
function verdict({ version, store, unreadable_namespaces }) {
  const faults = [
    store.error,
    store.write_error,
    ...unreadable_namespaces.map((damage) => t("health.unreadable", damage)),
  ].filter(Boolean);
  return faults.length > 0
    ? faults.map((fault) => problem(fault))
    : success(t("health.ok", { version, url: store.url }));
}

/** @param {Namespace} namespace @param {RequestPanel} panel */
function maintenance({ name, attributes }, panel) {
  const outcome = new Outlet();
  /** @param {string} label @param {ApiRequest} request @param {(reply: JsonObject) => string} describe */
  function action(label, request, describe) {
    return button(label, () =>
      outcome.submit(async () => {
        fill(outcome.element, hint(t("working")));
        return success(describe(await send(panel.show(label, request))));
      }),
    );
  }
  const actions = [
    attributes.some(isVector) &&
      action(t("storage.recall"), post(v1(name, "_debug/recall"), { num: RECALL_SEARCHES }), (reply) =>
        t("storage.recalled", { recall: percent(Number(reply.avg_recall)), count: RECALL_SEARCHES }),
      ),
    !isReadOnly && [
      action(t("storage.flush"), post(v1(name, "flush")), () => t("storage.flushed")),
      action(t("storage.compact"), post(v1(name, "compact")), (reply) =>
        reply.token ? t("storage.compacting") : t("storage.compacted", { count: Number(reply.segments_after) }),
      ),
    ],
  ];
  return [h("div", { class: "row" }, actions), outcome.element];
}
