/** Real guests on a node that holds their image in packs, while the chunk store changes. */
import { hash, randomBytes } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { afterAll, expect, test } from "vitest";
import {
  CHUNK_SIZE_BYTES,
  chunkHash,
  listDataChunks,
  packIndexPath,
  type PackSession,
} from "../../../src/domain/index.ts";
import { PackWriter } from "../../../src/formats/packs/pack-writer.ts";
import { MIB } from "../../support/chunks.ts";
import { listPacks } from "../../support/packs.ts";
import { createManifest } from "../../support/storage.ts";
import { shareGuests } from "./guests.ts";
import { DROP_CACHES, OnDemand } from "./on-demand.ts";

const on = shareGuests();
const lazy = new OnDemand(on, 64 * MIB);
afterAll(() => lazy.end());

/** On two cores or more, a second thread serves one of them. */
const GUESTS = ["one", "two", "three"];
const ROUNDS = 4;

/** Writes new copies of the image's chunks, among many small ones that no image needs. */
async function storeAmongGarbage(session: PackSession, image: Buffer, garbage: number) {
  const writer = new PackWriter({ ...session.ticket, reuses: false });
  const manifest = createManifest(image);
  for (const index of listDataChunks(manifest)) {
    const chunk = image.subarray(index * CHUNK_SIZE_BYTES, (index + 1) * CHUNK_SIZE_BYTES);
    writer.put(chunkHash(manifest, index), chunk);
  }
  for (let n = 0; n < garbage; n++) {
    const chunk = randomBytes(1_024);
    writer.put(hash("sha256", chunk, "buffer"), chunk);
  }
  await session.add(writer.takeEntries());
  writer.close();
  return manifest;
}

test("guests keep reading while the collector moves their chunks and the index grows", async () => {
  await on.driver.close({ keepSandboxes: false });
  await lazy.start(on.rootfsPath);
  const image = readFileSync(on.rootfsPath);
  const packed = lazy.node.store.packed;
  const first = packed.begin();
  await packed.publish(await storeAmongGarbage(first, image, 0), { artifact: lazy.artifact });
  first.close();
  // No other node could make up for a chunk that is not found.
  for (const id of ["a", "b"]) await lazy.net.nodes.get(id)?.kill();
  const { description, files } = await on.driver.exportSnapshot(on.template);
  const input = { ...on.bootOf("lazy", on.guest), rootfsPath: lazy.rootfsPath };
  const { versions } = on.template;
  const snapshot = on.keep(
    await on.driver.importSnapshot({ ...input, description, files, versions }),
  );
  for (const id of GUESTS) await on.restore(id, snapshot);

  const loop = `while :; do ${DROP_CACHES}; /bin/busybox md5sum </bin/busybox; : >/tmp/read
    [ -e /tmp/end ] && break; done 2>&1`;
  const outputs = GUESTS.map((id) => lazy.sh(id, loop));
  const awaitRead =
    "/bin/busybox rm -f /tmp/read; until [ -e /tmp/read ]; do /bin/busybox sleep 0.1; done";
  const awaitReads = () => Promise.all(GUESTS.map((id) => lazy.sh(id, awaitRead)));
  const indexSizes = new Set([statSync(packIndexPath(packed.dir)).size]);
  for (let round = 0; round < ROUNDS; round++) {
    await awaitReads();
    const session = packed.begin();
    await storeAmongGarbage(session, image, 1_500 * 2 ** round);
    session.close();
    indexSizes.add(statSync(packIndexPath(packed.dir)).size);
    const before = listPacks(packed.dir, "packs");
    await packed.collect({ isThorough: true });
    expect(listPacks(packed.dir, "packs").filter((pack) => before.includes(pack))).toEqual([]);
  }
  expect(indexSizes.size).toBeGreaterThan(2);

  // The guests are still reading.
  await lazy.awaitClosedPacks();
  await awaitReads();
  for (const id of GUESTS) await lazy.sh(id, ": >/tmp/end");
  const sum = `${hash("md5", readFileSync("/bin/busybox"))}  -`;
  for (const output of await Promise.all(outputs)) {
    expect(new Set(output.trim().split("\n"))).toEqual(new Set([sum]));
  }
  expect(lazy.disks.status()).toMatchObject({ restarts: 0, waitingGuests: 0 });
  expect(on.log.lines.filter((line) => line.includes("not served"))).toEqual([]);
});
