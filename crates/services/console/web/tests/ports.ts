// Ports for servers that must know theirs before they start.
import { once } from "node:events";
import { createServer } from "node:net";

async function isFree(port: number): Promise<boolean> {
  const server = createServer().listen(port, "127.0.0.1");
  const listens = await once(server, "listening").then(() => true, () => false);
  await new Promise((closed) => server.close(closed));
  return listens;
}

/** The first of so many free ports in a row. They lie below those that the system gives away, and above those that `xtask/tools/servers` leases. */
export async function firstFreePort(count: number): Promise<number> {
  for (;;) {
    const first = 15_000 + Math.floor(Math.random() * 3000);
    const found = await Promise.all(Array.from({ length: count }, (_, index) => isFree(first + index)));
    if (found.every(Boolean)) return first;
  }
}
