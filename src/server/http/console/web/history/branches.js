// The card that creates branches, and shows and merges the changes of one.

import { isReadOnly, send } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { t } from "../lib/i18n.js";
import { get, post, v1, v2 } from "../lib/requests.js";
import { button, card, field, form, hint, select, submitButton, success } from "../ui/controls.js";
import { listNamespaces, nameInput, namespaceLink } from "../ui/namespaces.js";
import { Outlet } from "../ui/outlet.js";
import { Tasks } from "../ui/task.js";
import { differences } from "./differences.js";

/** Namespaces that are asked for their source. A source keeps no list of its branches. */
const CANDIDATES_MAX = 20;
const SHOWN_CONFLICTS_MAX = 20;

/** @typedef {{rows_upserted: number, rows_deleted: number, conflicts: number, conflict_ids: Id[]}} MergeReply */

/** @param {NamespacePage} page */
export function branchesCard(page) {
  const { namespace, panel, signal } = page;
  const [origin, list] = [new Outlet(signal), new Outlet(signal)];
  const loadList = () => list.load((signal) => branchLinks(namespace.name, signal));
  const tasks = new Tasks(panel, loadList);
  const name = nameInput(`${namespace.name}.draft`);

  function create() {
    const ns = name.value;
    const request = post(v2(ns), { branch_from_namespace: namespace.name });
    return tasks.run(t("branches.create"), request, () =>
      success(t("data.created"), " ", namespaceLink("history", ns)),
    );
  }

  origin.load(async (signal) => {
    /** @type {{source: string | null}} */
    const { source } = await send(panel.add(t("branches.source"), get(v1(namespace.name, "branch"))), signal);
    return source && mergeSection(page, source);
  });
  loadList();
  return card(
    t("branches"),
    hint(t("branches.hint")),
    origin.element,
    list.element,
    !isReadOnly && form(create, field(t("data.name"), name), submitButton(t("branches.create"))),
    tasks.element,
  );
}

/** @param {string} name @param {AbortSignal} signal */
async function branchLinks(name, signal) {
  const candidates = (await listNamespaces(name, CANDIDATES_MAX + 1, signal)).filter((other) => other !== name);
  // A namespace that is suspended or was just deleted must not hide the others.
  /** @type {PromiseSettledResult<{source: string | null}>[]} */
  const replies = await Promise.allSettled(candidates.map((other) => send(get(v1(other, "branch")), signal)));
  const branches = candidates.filter(
    (_, at) => replies[at].status === "fulfilled" && replies[at].value.source === name,
  );
  return (
    branches.length > 0 && [
      h("h3", {}, t("branches.listed", { name })),
      h(
        "ul",
        { class: "links" },
        branches.map((branch) => h("li", {}, namespaceLink("history", branch))),
      ),
      candidates.length >= CANDIDATES_MAX && hint(t("branches.more", { count: CANDIDATES_MAX })),
    ]
  );
}

/** @param {NamespacePage} page @param {string} source */
function mergeSection(page, source) {
  const changes = h("div", {}, differences(page, "merge-base"));
  const tasks = new Tasks(page.panel, () => changes.replaceChildren(differences(page, "merge-base")));
  const onConflict = select([
    ["refuse", t("merge.refuse")],
    ["ours", t("merge.ours", { name: source })],
    ["theirs", t("merge.ours", { name: page.namespace.name })],
  ]);

  /** @param {true} [dry_run] */
  const request = (dry_run) =>
    post(v1(source, "merge"), { from: page.namespace.name, on_conflict: onConflict.value, dry_run });
  /** @param {"merge.planned" | "merge.done"} message @returns {(reply: MergeReply) => string} */
  const describe =
    (message) =>
    ({ rows_upserted, rows_deleted, conflicts, conflict_ids }) => {
      const ids = conflict_ids.slice(0, SHOWN_CONFLICTS_MAX).join(", ");
      const counts = t(message, { name: source, written: rows_upserted, deleted: rows_deleted });
      return `${counts} ${conflicts > 0 ? t("merge.conflicts", { count: conflicts, ids }) : t("merge.clean")}`;
    };
  const preview = () => tasks.run(t("merge.preview"), request(true), describe("merge.planned"));
  const merge = () => tasks.run(t("merge"), request(), describe("merge.done"), t("merge.confirm", { name: source }));

  return [
    h("h3", {}, t("branches.changes", { name: source })),
    changes,
    h(
      "div",
      { class: "row" },
      !isReadOnly && [
        field(t("merge.onConflict"), onConflict),
        button(t("merge.preview"), preview),
        button(t("merge"), merge, { class: "primary" }),
      ],
    ),
    tasks.element,
    namespaceLink("history", source),
  ];
}
