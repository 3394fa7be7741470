// The controls for what happens after the search: one hit for each value, and variety.

import { t } from "../lib/i18n.js";
import { chunkText, isFilterable, isList, isVector } from "../lib/schema.js";
import { checkbox, field, select } from "../ui/controls.js";

/** The weight of variety against relevance. */
const DIVERSITY = 0.3;
/** The chunks of one file that a search shows. */
const CHUNKS_PER_FILE = 3;

/**
 * Tells how hits are grouped: as the user has chosen, or else the chunks that a search has found by their files.
 * @param {Namespace} namespace @param {SearchState} state
 */
export function grouping(namespace, { onePer, text, sort }) {
  if (onePer) return { attributes: [onePer], limit: 1 };
  return chunkText(namespace) && text.trim() && !sort ? { attributes: ["source"], limit: CHUNKS_PER_FILE } : undefined;
}

/**
 * Lists the fields that a query for a page gets from these controls.
 * Variety always chooses from the same `candidates`, so that pages neither repeat nor skip rows.
 * @param {Namespace} namespace @param {SearchState} state @param {number} total @param {number} candidates
 * @returns {JsonObject}
 */
export function rankingFields(namespace, state, total, candidates) {
  const [{ isDiverse, text, like, sort }, per] = [state, grouping(namespace, state)];
  const isRanked = Boolean(like || (text.trim() && !sort));
  return {
    limit: per ? { total, per } : total,
    ...(isDiverse && isRanked && { diversity: DIVERSITY, candidates }),
  };
}

/** @param {Namespace} namespace @param {SearchState} state @param {(change: Partial<SearchState>) => void} update */
export function rankingControls(namespace, state, update) {
  const keys = namespace.attributes.filter((attribute) => isFilterable(attribute) && !isList(attribute));
  return [
    keys.length > 0 &&
      field(
        t("ranking.onePer"),
        select(
          [["", t(chunkText(namespace) ? "ranking.byFile" : "ranking.all")], ...keys.map(({ name }) => [name, name])],
          state.onePer,
          (onePer) => update({ onePer }),
        ),
      ),
    namespace.attributes.some(isVector) &&
      checkbox(t("ranking.diverse"), state.isDiverse, (isDiverse) => update({ isDiverse })),
  ];
}
