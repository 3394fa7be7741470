// The history page: snapshots, branches, aliases, the versions of a document, undo and backups.

import { isReadOnly } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { aliasesCard } from "./aliases.js";
import { backupsCard } from "./backups.js";
import { branchesCard } from "./branches.js";
import { snapshotsCard } from "./snapshots.js";
import { undoCard } from "./undo.js";
import { versionsCard } from "./versions.js";

/** @param {NamespacePage} page */
export function historyPage(page) {
  const undo = isReadOnly ? null : undoCard(page);
  const cards = [
    snapshotsCard(page, (snapshots) => undo?.offer(snapshots)),
    branchesCard(page),
    versionsCard(page),
    undo?.element,
    backupsCard(page),
    aliasesCard(page),
  ];
  return h("div", { class: "columns" }, h("div", { class: "stack" }, cards), page.panel.element);
}
