// A picture of a namespace's storage: the log, then the segments by level.

import { h } from "../lib/dom.js";
import { bytes, t } from "../lib/i18n.js";
import { hint } from "../ui/controls.js";

const BOXES_MAX = 48;

/** @param {Stats} stats */
export function storagePicture({ seq, flushed_seq, tail, segments, claims, compaction }) {
  const commits = tail.rows > 0 ? seq - flushed_seq : 0;
  const layers = [
    { ...tail, kind: "log", title: t("storage.log"), count: commits, parts: t("storage.commits", { count: commits }) },
    ...segments.by_level.map((level) => ({
      ...level,
      kind: "level",
      title: t("storage.level", { level: level.level }),
      count: level.segments,
      parts: t("storage.segments", { count: level.segments }),
    })),
  ];
  const largest = Math.max(1, ...layers.map((layer) => layer.logical_bytes));
  const items = layers.map(({ kind, title, count, parts, rows, logical_bytes }) => {
    const boxes = Array.from({ length: Math.min(count, BOXES_MAX) }, () => h("span"));
    return h(
      "li",
      { class: kind },
      h("b", {}, title),
      // Levels grow geometrically; the root keeps small ones visible.
      h("div", { class: "track" }, h("div", { "--share": Math.sqrt(logical_bytes / largest) }, boxes)),
      hint(t("storage.layer", { parts, count: rows, size: bytes(logical_bytes) })),
    );
  });
  const work =
    claims.length > 0 ? t("storage.running", { jobs: claims.map(({ kind }) => kind).join(", ") }) : t("storage.idle");
  return [
    h("ol", { class: "layers" }, items),
    h("p", {}, work, " ", t("storage.debt", { size: bytes(compaction.debt_bytes), count: segments.deleted_rows })),
  ];
}
