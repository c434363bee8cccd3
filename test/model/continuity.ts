/**
 * What a guest's programs see after a restore: their changes of the name files stay, and their
 * connections either work or end. The marks are in the guest's memory, so a boot begins anew.
 */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type AddressInfo, type Socket } from "node:net";
import { createInterface } from "node:readline";
import type { Api } from "./client.ts";
import { awaitAgreement } from "./finding.ts";
import { runScript } from "./guests.ts";
import { fallsAsleep, type Sandbox } from "./model.ts";

const HOST = "10.0.2.2";
const NAMES_MARK = "/dev/shm/names-changed";
const CONNECTION = "/dev/shm/connection";

const CHECK_NAMES = `if [ -e ${NAMES_MARK} ]; then
  busybox grep -q kept.test /etc/hosts || echo "lost: a line of /etc/hosts"
  busybox grep -q attempts:3 /etc/resolv.conf || echo "lost: a line of /etc/resolv.conf"
else
  echo "127.0.0.9 kept.test" >> /etc/hosts && echo "options attempts:3" >> /etc/resolv.conf && : > ${NAMES_MARK}
fi`;

/** For the summary: connections that were found open, and that were found ended. */
export const CONNECTION_COUNTS = { open: 0, ended: 0 };

/** Each client sends a line that names its connection, and then only waits. */
export class ConnectionServer {
  readonly #open = new Map<Socket, string>();
  readonly #server = createServer((socket) => {
    this.#open.set(socket, "");
    socket.on("close", () => this.#open.delete(socket));
    createInterface({ input: socket })
      .on("error", () => undefined)
      .once("line", (name) => this.#open.set(socket, name));
  });

  /** As guests reach the server. */
  get address(): string {
    return `${HOST}:${(this.#server.address() as AddressInfo).port}`;
  }

  async start(): Promise<void> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
  }

  has = (name: string): boolean => [...this.#open.values()].includes(name);

  stop(): void {
    for (const socket of this.#open.keys()) socket.destroy();
    this.#server.close();
  }
}

/** Prints the name of the guest's connection while its reader waits, or else opens another. */
const toConnectionScript = (address: string, name: string) => `
if read pid name 2>/dev/null < ${CONNECTION}; then
  busybox grep -q '^State:.[^Z]' /proc/$pid/status 2>/dev/null && echo "reads: $name" && exit
  echo ended
fi
busybox setsid busybox nc ${address.replace(":", " ")} -e /bin/sh -c 'echo ${name}; read line' < /dev/null > /dev/null 2>&1 &
echo $! ${name} > ${CONNECTION}`;

export async function checkContinuity(api: Api, sandbox: Sandbox, server: ConnectionServer) {
  const { id, key } = sandbox;
  await awaitAgreement("continuity", async () => {
    // An open connection would keep the sandbox awake.
    const connects = fallsAsleep(sandbox)
      ? ""
      : toConnectionScript(server.address, `${id}.${randomUUID()}`);
    const output = await runScript(api, id, `${CHECK_NAMES}${connects}`);
    const name = /^reads: (.*)/m.exec(output)?.[1];
    // A fork has the reader of its origin's connection.
    const isDead = name !== undefined && !(name.startsWith(id) && server.has(name));
    if (name !== undefined && !isDead) CONNECTION_COUNTS.open++;
    if (output.includes("ended")) CONNECTION_COUNTS.ended++;
    const losses = (output.match(/^lost: .*/gm) ?? []).map((loss) => `${key} has ${loss}`);
    return isDead ? [...losses, `${key} waits on the cut connection ${name}`] : losses;
  });
}
