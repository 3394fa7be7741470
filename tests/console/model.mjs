// An embedding model that tells texts about boats from all others.

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

/** Serves the model for the length of a test, and returns the settings that give it `name`. */
export async function startModel(t, name) {
  const provider = createServer(async (request, response) => {
    const vectorOf = (text) => [/boat|ship/.test(text) ? 1 : 0, 0.25];
    const data = (await json(request)).input.map((text, index) => ({ index, embedding: vectorOf(text) }));
    response.end(JSON.stringify({ data }));
  });
  await once(provider.listen(0, "127.0.0.1"), "listening");
  t.after(() => provider.close());
  const model = { NAME: name, URL: `http://127.0.0.1:${provider.address().port}`, DIMS: "2" };
  return Object.fromEntries(Object.entries(model).map(([key, value]) => [`ELACSYM_MODELS__0__${key}`, value]));
}
