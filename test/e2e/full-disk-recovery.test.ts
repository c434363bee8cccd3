/** The manual's way out of a full disk, with a real guest. */
import { expect, test } from "vitest";
import { operate } from "../support/customers.ts";
import { scaled } from "../support/time-scale.ts";
import {
  MIB,
  checksum,
  daemon,
  disk,
  measureFreeMib,
  succeed,
  useSmallDiskNode,
  writeData,
} from "./setup/small-disk-node.ts";

useSmallDiskNode(["--storage-thresholds", "70,85,95"]);

test(
  "a full node reads and starts a stopped sandbox, and gets back the space of the files that it deletes",
  async () => {
    await operate(daemon, "volume create data");
    await operate(daemon, "sandbox run web --name full -v data:/data");
    // The first start after a stop boots the node's base snapshot.
    await operate(daemon, "restart -t 0 full");
    for (const dir of ["", "/data"])
      await succeed("full", `${writeData(`${dir}/keep`, 18)}; ${writeData(`${dir}/junk`, 5)}`);
    await succeed("full", "echo readable >/note");
    const sums = await checksum("full", "/keep /data/keep");
    await operate(daemon, "stop -t 0 full");
    // Less than a copy of either layer, and less than the part that other writes leave free.
    await disk.fill(8 * MIB);
    expect(await operate(daemon, "storage --refresh")).toContain("delete_only");
    expect(await operate(daemon, "cp full:/note -")).toContain("readable");
    expect(await measureFreeMib()).toBeGreaterThan(4);

    await operate(daemon, "sandbox start --idle full");
    const before = await measureFreeMib();
    await succeed("full", "busybox rm /junk /data/junk; busybox sync");
    const collect = () => operate(daemon, "gc").then(measureFreeMib);
    await expect.poll(collect, { timeout: scaled(30_000) }).toBeGreaterThan(before + 8);
    expect(await checksum("full", "/keep /data/keep")).toBe(sums);
    await operate(daemon, "stop -t 0 full");
    await operate(daemon, "start full");
    expect(await checksum("full", "/keep /data/keep")).toBe(sums);
    await operate(daemon, "rm -f full");
  },
  scaled(120_000),
);
