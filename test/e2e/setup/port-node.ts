/** A node without templates, a `docker-api`, and clients of published ports. */
import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { afterAll, beforeAll } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import type { DockerUser } from "../../support/docker.ts";
import { guestDaemon } from "../../support/guest-daemon.ts";
import { scaled } from "../../support/time-scale.ts";

export const LOOPBACKS = networkInterfaces()
  ["lo"]!.map(({ address }) => address)
  .filter((address) => ["127.0.0.1", "::1"].includes(address));
export const WAIT = { timeout: scaled(40_000), interval: 500 };

/** Registers this setup's hooks in the calling test file. */
export function usePortNode(user: DockerUser) {
  let daemon: TestDaemon;
  beforeAll(async () => {
    daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
    await daemon.start();
    await user.open(daemon);
  });
  afterAll(async () => {
    await user.close();
    await daemon.remove();
  });
  const findPort = async (name: string, port: string) =>
    Number(/^127\.0\.0\.1:(\d+)$/.exec(await user.docker(`port ${name} ${port}`))![1]);
  return { findPort };
}

/** Returns what the server sends until it closes or resets the connection. */
export function exchange(port: number, request: string, host = "127.0.0.1"): Promise<string> {
  let text = "";
  const socket = connect(port, host).on("error", () => undefined);
  socket.on("data", (bytes) => (text += bytes.toString())).write(request);
  return new Promise((resolve) => socket.on("close", () => resolve(text)));
}
