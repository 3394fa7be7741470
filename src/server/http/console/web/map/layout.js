// Lays out vectors in the plane, after UMAP (McInnes et al. 2018): nearest neighbours attract, random pairs repel.
//
// The functions are generators that yield after each small step, so that the caller can keep the page responsive.

const NEIGHBOURS = 10;
const EPOCHS = 150;
const REPULSIONS = 3;
const POWER_ITERATIONS = 12;
/** Longest move of a point along an axis in one step. */
const MOVE_MAX = 4;

/**
 * Computes a point in the unit square for each vector. The same vectors always give the same points.
 * @param {number[][]} input @param {boolean} isAngular Whether only directions count.
 * @returns {Generator<void, number[][]>}
 */
export function* layOut(input, isAngular) {
  const vectors = centred(input.map((vector) => (isAngular ? unit(vector) : vector)));
  const random = seededRandom();
  const neighbours = yield* nearestNeighbours(vectors);
  const axes = yield* principalAxes(vectors, random);
  // The jitter lets identical vectors drift apart.
  const [x, y] = axes.map((axis) =>
    rescaled(vectors.map((vector) => dot(vector, axis))).map((at) => 10 * at + 0.01 * random()),
  );
  for (let epoch = 0; epoch < EPOCHS; epoch++) {
    relax(x, y, neighbours, 1 - epoch / EPOCHS, random);
    yield;
  }
  const rows = rescaled(y);
  return rescaled(x).map((column, at) => [column, rows[at]]);
}

/**
 * @param {number[]} x
 * @param {number[]} y
 * @param {number[][]} neighbours
 * @param {number} rate
 * @param {() => number} random
 */
function relax(x, y, neighbours, rate, random) {
  /** @param {number} a @param {number} b @param {boolean} attracts */
  function move(a, b, attracts) {
    const dx = x[a] - x[b];
    const dy = y[a] - y[b];
    const square = dx * dx + dy * dy;
    const force = (attracts ? -0.5 : 2 / (0.01 + square)) / (1 + square);
    x[a] += rate * Math.max(-MOVE_MAX, Math.min(MOVE_MAX, force * dx));
    y[a] += rate * Math.max(-MOVE_MAX, Math.min(MOVE_MAX, force * dy));
  }
  for (const [a, near] of neighbours.entries()) {
    for (const b of near) {
      move(a, b, true);
      move(b, a, true);
      for (let n = 0; n < REPULSIONS; n++) move(a, Math.floor(random() * x.length), false);
    }
  }
}

/** @param {number[][]} vectors @returns {Generator<void, number[][]>} */
function* nearestNeighbours(vectors) {
  const squares = vectors.map((vector) => dot(vector, vector));
  /** @type {{at: number, distance: number}[][]} */
  const nearest = vectors.map(() => []);
  /** @param {{at: number, distance: number}[]} list @param {number} at @param {number} distance */
  function offer(list, at, distance) {
    if (list.length === NEIGHBOURS && distance >= list[NEIGHBOURS - 1].distance) return;
    list.splice(list.findLastIndex((other) => other.distance <= distance) + 1, 0, { at, distance });
    if (list.length > NEIGHBOURS) list.pop();
  }
  for (let a = 0; a < vectors.length; a++) {
    for (let b = 0; b < a; b++) {
      const distance = squares[a] + squares[b] - 2 * dot(vectors[a], vectors[b]);
      offer(nearest[a], b, distance);
      offer(nearest[b], a, distance);
    }
    yield;
  }
  return nearest.map((list) => list.map(({ at }) => at));
}

/**
 * Finds two principal components by power iteration.
 * @param {number[][]} vectors @param {() => number} random @returns {Generator<void, number[][]>}
 */
function* principalAxes(vectors, random) {
  /** @type {number[][]} */
  const axes = [];
  while (axes.length < 2) {
    let axis = vectors[0].map(() => random() - 0.5);
    for (let n = 0; n < POWER_ITERATIONS; n++) {
      const next = axis.map(() => 0);
      for (const vector of vectors) addScaled(next, vector, dot(vector, axis));
      for (const known of axes) addScaled(next, known, -dot(next, known));
      axis = unit(next);
      yield;
    }
    axes.push(axis);
  }
  return axes;
}

/** @param {number[][]} vectors */
function centred(vectors) {
  const mean = vectors[0].map(() => 0);
  for (const vector of vectors) addScaled(mean, vector, 1 / vectors.length);
  return vectors.map((vector) => vector.map((value, at) => value - mean[at]));
}

/**
 * Maps values to the range from 0 to 1.
 * @param {number[]} values
 */
function rescaled(values) {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  return values.map((value) => (high > low ? (value - low) / (high - low) : 0.5));
}

/** @param {number[]} vector */
function unit(vector) {
  const length = Math.sqrt(dot(vector, vector)) || 1;
  return vector.map((value) => value / length);
}

/** @param {number[]} a @param {number[]} b */
function dot(a, b) {
  let sum = 0;
  for (let at = 0; at < a.length; at++) sum += a[at] * b[at];
  return sum;
}

/** @param {number[]} sum @param {number[]} vector @param {number} factor */
function addScaled(sum, vector, factor) {
  for (let at = 0; at < sum.length; at++) sum[at] += factor * vector[at];
}

function seededRandom() {
  let state = 1;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) | 0;
    return (state >>> 0) / 2 ** 32;
  };
}
