/** A template takes only the memory of its program, and a snapshot only its changes. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";
import { FILL, SOON, SUM, grownMib, makeWeb, sh, usedMib } from "./setup/stored-guests.ts";

let node: TestDaemon;

beforeAll(async () => void ({ daemon: node } = await startWebDaemon()));
afterAll(() => node.remove());

it("a further template boots and stores no kernel, and its guests have their own identity", async () => {
  let log = "";
  expect(await grownMib(node, async () => (log = await makeWeb(node, "other")))).toBeLessThan(20);
  expect(log).toContain("starting on the base snapshot");
  expect(log).not.toMatch(/booting|is booted/);
  expect(await cli(node, "run -q --rm other wget -qO- localhost:8080")).toContain("hello");

  // The guests of one base have their own entropy, identity and clock.
  const script = `busybox head -c 16 /dev/urandom | busybox md5sum
    busybox cat /proc/sys/kernel/random/boot_id /etc/machine-id; busybox hostname`;
  const values = [];
  for (const [at, template] of ["web", "other"].entries()) {
    await cli(node, `run -d --name own${at} ${template}`);
    values.push(...(await sh(node, `own${at}`, script)).trim().split("\n"));
    const before = Math.floor(Date.now() / 1_000);
    const seconds = Number(await sh(node, `own${at}`, "busybox date +%s"));
    expect(seconds).toBeGreaterThanOrEqual(before - 1);
    expect(seconds).toBeLessThanOrEqual(Date.now() / 1_000 + 1);
    await cli(node, `sandbox rm own${at}`);
  }
  expect(new Set(values).size, values.join("\n")).toBe(8);
});

it("further saves share unchanged memory, and deletions in any order free it", async () => {
  const atFirst = await usedMib(node);
  await cli(node, "run -d --name work web");
  const sum = await sh(node, "work", `${FILL}; ${SUM}`);
  const step = (line: string) =>
    grownMib(node, async () => {
      await sh(node, "work", `echo ${line} >/dev/shm/step`);
      await cli(node, line);
    });
  expect(await step("snapshot create work --name first")).toBeGreaterThan(32);
  for (const line of [
    "snapshot create work --name second",
    "sandbox fork work",
    "snapshot create work --name third",
    "tpl commit work --name committed --wait",
    "pause work",
  ])
    expect(await step(line), line).toBeLessThan(5);
  for (const { sandbox_id } of await node.items("/v1/sandboxes"))
    await cli(node, `sandbox rm ${String(sandbox_id)}`);
  await cli(node, "snapshot delete first");
  await cli(node, "snapshot delete third");
  for (const source of ["second", "committed"])
    expect(await cli(node, `run -q --rm ${source} ${SUM}`)).toBe(sum);
  await cli(node, "snapshot delete second");
  await cli(node, "tpl delete committed");
  await expect
    .poll(() => cli(node, "gc").then(() => usedMib(node)), SOON)
    .toBeLessThan(atFirst + 5);
});

it("a running guest keeps no memory of its deleted snapshot", async () => {
  await cli(node, "run -d --name keeper web");
  const sum = await sh(node, "keeper", `${FILL}; ${SUM}`);
  const atFirst = await usedMib(node);
  await cli(node, "snapshot create keeper --name gone");
  await cli(node, "snapshot delete gone");
  await expect.poll(() => usedMib(node), SOON).toBeLessThan(atFirst + 5);
  await cli(node, "snapshot create keeper --name kept");
  expect(await cli(node, `run -q --rm kept ${SUM}`)).toBe(sum);
});
