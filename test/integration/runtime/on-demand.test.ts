/** A real guest whose root file system is not on its node. */
import { hash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { afterAll, expect, test } from "vitest";
import { MIB } from "../../support/chunks.ts";
import { shareGuests } from "./guests.ts";
import { DROP_CACHES, OnDemand } from "./on-demand.ts";

const on = shareGuests();
const lazy = new OnDemand(on, 64 * MIB);
afterAll(() => lazy.end());

test("a guest reads its image on demand, also across a kill of the disk server", async () => {
  await on.driver.close({ keepSandboxes: false });
  await lazy.start(on.rootfsPath);
  const { description, files } = await on.driver.exportSnapshot(on.template);
  const { versions } = on.template;
  const input = { ...on.bootOf("lazy", on.guest), rootfsPath: lazy.rootfsPath };
  const snapshot = on.keep(
    await on.driver.importSnapshot({ ...input, description, files, versions }),
  );
  expect(existsSync(lazy.rootfsPath)).toBe(false);
  expect(await on.driver.verifySnapshot(snapshot)).toBeUndefined();

  await on.restore("one", snapshot);
  const read = `${DROP_CACHES}; /bin/busybox md5sum </bin/busybox`;
  const sum = `${hash("md5", readFileSync("/bin/busybox"))}  -\n`;
  expect(await lazy.sh("one", read)).toBe(sum);
  expect(lazy.node.fetched.demand).toBeGreaterThan(0);

  await lazy.killServer();
  expect(await lazy.sh("one", read)).toBe(sum);
  expect(lazy.disks.status()).toMatchObject({ restarts: 1, waitingGuests: 0 });
});
