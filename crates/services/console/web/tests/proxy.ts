// A reverse proxy and load balancer for consoles on loopback.
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";

export const SUB_PATH = "/tools/kafka";

export interface Proxy {
  /** The console's public address. */
  url: string;
  /** The consoles, which get the requests in turn. */
  targets: string[];
  /** The requests that were outside the sub-path. */
  strays: string[];
  stop: () => void;
}

/** It sends the target's own `Host`, as nginx does by default. It drops `Sec-Fetch-Site`, which browsers omit over plain HTTP. */
export async function startProxy(stripsPath: boolean): Promise<Proxy> {
  const [targets, strays]: [string[], string[]] = [[], []];
  let turn = 0;
  const server = createServer((incoming, answer) => {
    const path = incoming.url ?? "";
    if (!`${path}/`.startsWith(`${SUB_PATH}/`)) {
      if (path !== "/favicon.ico") strays.push(path);
      return void answer.writeHead(404).end();
    }
    const headers = Object.fromEntries(Object.entries(incoming.headers).filter(([name]) => name !== "host" && name !== "sec-fetch-site"));
    const options = { method: incoming.method, headers, agent: false, path: stripsPath ? path.slice(SUB_PATH.length) || "/" : path };
    const outgoing = request(targets[turn++ % targets.length] ?? "", options, (got) => {
      got.on("error", () => answer.destroy()).pipe(answer.writeHead(got.statusCode ?? 502, got.headers));
    });
    outgoing.on("error", () => answer.destroy());
    answer.on("close", () => outgoing.destroy());
    incoming.pipe(outgoing);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${SUB_PATH}`;
  return { url, targets, strays, stop: () => server.close().closeAllConnections() };
}
