/** Waits for the mounts of a guest that ends. */
import { Duplex } from "node:stream";
import { expect, test } from "vitest";
import { AgentConnection } from "../../../../src/runtime/agent/agent-connection.ts";
import { AgentLinks } from "../../../../src/runtime/agent/agent-links.ts";
import { realClock } from "../../../support/real-clock.ts";

const LINKS_PROTOCOL = 3;
const LOST = { code: "sandbox_unavailable", message: "the connection to the sandbox was lost" };
const random = { bytes: (length: number) => new Uint8Array(length), uuid: () => "" };

function connect() {
  const guest = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });
  const connection = new AgentConnection(guest, {
    clock: realClock,
    random,
    onLog: () => undefined,
  });
  connection.protocol = LINKS_PROTOCOL;
  return { guest, connection, links: new AgentLinks(connection) };
}

test("the end of a guest ends the wait for a folder that nobody serves yet", async () => {
  const { guest, links } = connect();
  const waiting = links.awaitFolders([{ path: "/host" }]);
  guest.destroy();
  await expect(waiting).rejects.toMatchObject(LOST);
});

test("the end of a guest ends the wait for a mount that is under way", async () => {
  const { guest, links } = connect();
  const folder = { path: "/data", is_volume: true };
  links.attachFolder(folder, [], () => undefined);
  const waiting = links.awaitFolders([folder]);
  guest.destroy();
  await expect(waiting).rejects.toMatchObject(LOST);
});

test("a wait that begins after the end of the guest fails at once", async () => {
  const { guest, connection, links } = connect();
  guest.destroy();
  await connection.closed;
  await expect(links.awaitFolders([{ path: "/host" }])).rejects.toMatchObject(LOST);
});
