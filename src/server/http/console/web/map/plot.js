// A scatter plot whose points can be picked with the pointer or the keyboard.

import { fill, h, svg } from "../lib/dom.js";
import { t } from "../lib/i18n.js";

const [WIDTH, HEIGHT, MARGIN] = [1000, 680, 24];

/** @type {Record<string, number[] | undefined>} */
const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

/**
 * @param {import("./sample.js").Sample} sample @param {(row: Row) => void} onPoint @param {(row: Row) => void} onPick
 */
export function scatterPlot({ rows, points }, onPoint, onPick) {
  const places = points.map(([x, y]) => [MARGIN + x * (WIDTH - 2 * MARGIN), MARGIN + y * (HEIGHT - 2 * MARGIN)]);
  const placeOf = new Map(rows.map(({ id }, at) => [id, places[at]]));
  /**
   * Draws each row as a stroke without length, which keeps its size at any scale.
   * @param {Row[]} rows
   */
  const dots = (rows) => rows.map(({ id }) => (placeOf.has(id) ? `M${placeOf.get(id)}h0` : "")).join("");
  const [cloud, found, cursor] = [svg("g"), svg("g"), svg("path", { class: "cursor" })];
  const picture = svg("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, "aria-hidden": "true" }, cloud, found, cursor);
  const element = h("div", { class: "plot", role: "application", tabindex: 0, "aria-label": t("map.keys") }, picture);
  let current = -1;

  /**
   * Moves the cursor to the nearest place, within a quarter circle if there is a `direction`.
   * @param {number[]} from @param {number[]} [direction]
   */
  function pointAt([x, y], direction) {
    const distances = places.map((place) => {
      const [dx, dy] = [place[0] - x, place[1] - y];
      const distance = Math.hypot(dx, dy);
      return !direction || dx * direction[0] + dy * direction[1] > 0.7 * distance ? distance : Infinity;
    });
    const nearest = distances.indexOf(Math.min(...distances));
    if (distances[nearest] === Infinity || nearest === current) return;
    current = nearest;
    cursor.setAttribute("d", dots([rows[current]]));
    onPoint(rows[current]);
  }

  /** @param {MouseEvent} event */
  function follow(event) {
    const { x, y } = new DOMPoint(event.clientX, event.clientY).matrixTransform(picture.getScreenCTM()?.inverse());
    pointAt([x, y]);
  }

  element.onpointermove = follow;
  element.onclick = (event) => {
    follow(event);
    onPick(rows[current]);
  };
  element.onfocus = () => pointAt(places[current] ?? [WIDTH / 2, HEIGHT / 2]);
  element.onkeydown = (event) => {
    if (event.key === "Enter") onPick(rows[current]);
    if (!ARROWS[event.key] || event.altKey) return;
    event.preventDefault();
    pointAt(places[current], ARROWS[event.key]);
  };
  return {
    element,
    /** @param {import("./colours.js").ColourGroup[]} groups */
    colour(groups) {
      const largestFirst = groups.toSorted((a, b) => b.rows.length - a.rows.length);
      fill(
        cloud,
        largestFirst.map(({ colour, rows }) => svg("path", { d: dots(rows), "--colour": colour })),
      );
    },
    /** @param {Row[]} rows */
    highlight(rows) {
      const d = dots(rows);
      cloud.classList.toggle("dimmed", d !== "");
      fill(found, svg("path", { class: "ring", d }), svg("path", { class: "hit", d }));
    },
  };
}
