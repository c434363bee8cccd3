/** Opens drivers without VMs for the drivers' suite. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect } from "vitest";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { realClock } from "../../../src/system/clock.ts";
import { realRandom } from "../../../src/system/random.ts";
import { ExecDriver } from "../../../src/runtime/exec/driver.ts";
import type { DriverSandbox, DriverSnapshot, RuntimeDriver } from "../../../src/domain/index.ts";
import { processesBelow } from "../../support/daemon.ts";
import { referenceDriver } from "../../support/exec-driver.ts";
import { webGuest } from "../../support/guest.ts";
import { recordingLog } from "../../support/source-ports.ts";
import type { Subject } from "./suite.ts";
import { createQueues } from "../../support/work.ts";

type Open = (dirs: {
  root: string;
  sandboxesDir: string;
  templatesDir: string;
}) => Promise<RuntimeDriver>;

/** Opens the driver with a template before the tests of a group, and removes all after them. */
export function subject(open: Open, more: Pick<Subject, "note" | "receive"> = {}): Subject {
  const root = mkdtempSync(join(tmpdir(), "tc-driver-"));
  const [sandboxesDir, templatesDir] = [join(root, "sandboxes"), join(root, "templates")];
  const on = {
    ...more,
    driver: undefined as unknown as RuntimeDriver,
    template: undefined as unknown as DriverSnapshot,
    guest: webGuest({ probe: { ...webGuest().probe!, path: "/" } }),
    rootfsPath: join(root, "rootfs.ext4"),
    sandboxDir: (id: string) => join(sandboxesDir, id),
    templateDir: (id: string) => join(templatesDir, id),
    async openAgain() {
      on.driver = await open({ root, sandboxesDir, templatesDir });
    },
  };
  beforeAll(async () => {
    const { guest, rootfsPath } = on;
    for (const dir of [sandboxesDir, templatesDir]) mkdirSync(dir);
    writeFileSync(rootfsPath, "a root filesystem");
    more.receive?.(rootfsPath);
    await on.openAgain();
    const dir = on.templateDir("tpl");
    on.template = await on.driver.makeSnapshot({ templateId: "tpl", rootfsPath, guest, dir });
  });
  afterAll(async () => {
    await on.driver.close({ keepSandboxes: false });
    expect(readdirSync(sandboxesDir)).toEqual([]);
    expect(await processesBelow(root)).toEqual([]);
    rmSync(root, { recursive: true });
  });
  return on;
}

export const host = {
  queues: createQueues(realClock),
  clock: realClock,
  random: realRandom,
  log: recordingLog(),
  readManifest,
};

export function reference(without: readonly string[]): Subject {
  const note = async ({ ports }: DriverSandbox, word = "") =>
    (await fetch(`http://${ports["80"]!.host}:${ports["80"]!.port}/note?${word}`)).text();
  const open: Open = async (dirs) =>
    ExecDriver.open({ ...host, ...dirs, path: await referenceDriver(dirs.root, without) });
  return subject(open, { note });
}

export const EXEC = ["runsGuests", "isolation", "guestAccess"] as const;
