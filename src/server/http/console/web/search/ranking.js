// The controls for what happens after the search: one hit for each value, and variety.

import { t } from "../lib/i18n.js";
import { isFilterable, isList, isVector } from "../lib/schema.js";
import { checkbox, field, select } from "../ui/controls.js";

/** The weight of variety against relevance. */
const DIVERSITY = 0.3;

/**
 * Lists the fields that a query for a page gets from these controls.
 * Variety always chooses from the same `candidates`, so that pages neither repeat nor skip rows.
 * @param {SearchState} state @param {number} total @param {number} candidates @returns {JsonObject}
 */
export function rankingFields({ onePer, isDiverse, text, like, sort }, total, candidates) {
  const isRanked = Boolean(like || (text.trim() && !sort));
  return {
    limit: onePer ? { total, per: { attributes: [onePer], limit: 1 } } : total,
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
        select([["", t("ranking.all")], ...keys.map(({ name }) => [name, name])], state.onePer, (onePer) =>
          update({ onePer }),
        ),
      ),
    namespace.attributes.some(isVector) &&
      checkbox(t("ranking.diverse"), state.isDiverse, (isDiverse) => update({ isDiverse })),
  ];
}
