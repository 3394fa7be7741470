// Shows the responses of a server as they were sent, before a client decodes them.

import { once } from "node:events";
import { createServer, request } from "node:http";
import { buffer } from "node:stream/consumers";

/** A proxy on a random port of the loopback interface, which passes bodies on unchanged. */
export class Relay {
  /** The `headers` and the `body` of each response, oldest first. */
  responses = [];

  /** Starts a relay to the server at `target`. */
  static async start(target) {
    const relay = new Relay();
    relay.listener = createServer((incoming, outgoing) => {
      relay.forward(target, incoming, outgoing).catch((error) => outgoing.destroy(error));
    });
    await once(relay.listener.listen(0, "127.0.0.1"), "listening");
    relay.url = `http://127.0.0.1:${relay.listener.address().port}`;
    return relay;
  }

  /** Records the response before the client gets it, so it is there when the client's call returns. */
  async forward(target, incoming, outgoing) {
    const headers = { ...incoming.headers, host: new URL(target).host };
    const upstream = request(target, { method: incoming.method, path: incoming.url, headers });
    const [response] = await once(incoming.pipe(upstream), "response");
    const body = await buffer(response);
    this.responses.push({ headers: response.headers, body });
    outgoing.writeHead(response.statusCode, response.headers).end(body);
  }

  /** Stops listening, and ends the connections that clients keep open. */
  close() {
    this.listener.close();
    this.listener.closeAllConnections();
  }
}
