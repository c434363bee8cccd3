/** Tests the exec driver with the reference executable, and with failing ones. */
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { spawn } from "node:child_process";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { AGENT } from "../../../scripts/lib/native.mjs";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { realClock } from "../../../src/system/clock.ts";
import { realRandom } from "../../../src/system/random.ts";
import { ExecDriver } from "../../../src/runtime/exec/driver.ts";
import type { DriverSandbox, DriverSnapshot } from "../../../src/domain/index.ts";
import { processesBelow } from "../../support/daemon.ts";
import { referenceDriver } from "../../support/exec-driver.ts";
import { webGuest } from "../../support/guest.ts";
import { recordingLog } from "../../support/source-ports.ts";
import { createQueues } from "../../support/work.ts";

const work = mkdtempSync(join(tmpdir(), "tc-execdriver-"));
const rootfsPath = join(work, "rootfs.ext4");
const sandboxesDir = join(work, "sandboxes");
const templatesDir = join(work, "templates");
const guest = webGuest({
  probe: { ...(webGuest().probe as NonNullable<ReturnType<typeof webGuest>["probe"]>), path: "/" },
});
const opened: ExecDriver[] = [];

const open = async (path: string, log = recordingLog()) => {
  const deps = {
    queues: createQueues(realClock),
    clock: realClock,
    random: realRandom,
    readManifest,
  };
  const host = { sandboxesDir, templatesDir, ...deps };
  const driver = await ExecDriver.open({ ...host, path, log });
  opened.push(driver);
  return driver;
};
/** Returns the reference with one verb replaced by a shell script. */
async function withVerb(verb: string, script: string): Promise<string> {
  const reference = await referenceDriver(work);
  const path = join(work, `with-${verb}`);
  writeFileSync(
    path,
    `#!/bin/sh\nif [ "$1" = ${verb} ]; then\n${script}\nfi\nexec ${reference} "$1"\n`,
  );
  chmodSync(path, 0o755);
  return path;
}
const REFUSES = `cat >/dev/null
echo '{"schema_version":1,"error":{"code":"failed","message":"not today"}}'; exit 1`;

beforeAll(() => {
  for (const dir of [sandboxesDir, templatesDir]) mkdirSync(dir);
  writeFileSync(rootfsPath, "a root filesystem");
});
afterEach(async () => {
  for (const driver of opened.splice(0)) await driver.close({ keepSandboxes: false });
  expect(readdirSync(sandboxesDir)).toEqual([]);
});
afterAll(async () => {
  expect(await processesBelow(work)).toEqual([]);
  rmSync(work, { recursive: true });
});

const make = (driver: ExecDriver, name: string) =>
  driver.makeSnapshot({ templateId: "tpl-x", rootfsPath, guest, dir: join(templatesDir, name) });
const restore = (driver: ExecDriver, sandboxId: string, snapshot: DriverSnapshot) =>
  driver.restore({ sandboxId, snapshot, guest, dir: join(sandboxesDir, sandboxId) });
async function note(sandbox: DriverSandbox, word = ""): Promise<string> {
  const at = sandbox.ports["80"];
  return (await fetch(`http://${at?.host}:${at?.port}/note?${word}`)).text();
}

describe("with the reference", () => {
  test("a sandbox continues unchanged if its rollback target is damaged", async () => {
    const driver = await open(await referenceDriver(work));
    const template = await make(driver, "damaged");
    const one = await restore(driver, "sb-a", template);
    await note(one, "mine");
    const path = join(template.dir, "state.json");
    const { length } = readFileSync(path);
    // The file keeps its length, so only the executable can notice.
    writeFileSync(path, "x".repeat(length));
    const back = { sandboxId: "sb-a", snapshot: template, guest };
    await expect(driver.rollback(back)).rejects.toMatchObject({ code: "restore_failed" });
    expect(await driver.list()).toEqual([one]);
    expect(await note(one)).toBe("mine");
    await expect(restore(driver, "sb-b", template)).rejects.toMatchObject({
      code: "restore_failed",
      cause: { meta: { driver_error: "snapshot_unusable" } },
    });
    truncateSync(path, 1);
    expect(await driver.verifySnapshot(template)).toBeTypeOf("string");
    await driver.removeSnapshot(template);
  });

  test("a rollback that has happened counts, also when its record cannot be written", async () => {
    const obstacle = join(sandboxesDir, "sb-a", "sandbox.json.new");
    const driver = await open(await withVerb("rollback", `mkdir ${obstacle}`));
    const template = await make(driver, "unwritten");
    await restore(driver, "sb-a", template);
    const dir = join(templatesDir, "snap");
    const snapshot = await driver.snapshotSandbox({ sandboxId: "sb-a", snapshotId: "snap-1", dir });
    const { pid } = await driver.rollback({ sandboxId: "sb-a", snapshot, guest });
    expect(await driver.list()).toMatchObject([{ snapshotId: "snap-1", pid }]);
    for (const made of [template, snapshot]) await driver.removeSnapshot(made);
  });
});

describe("running sandboxes are kept", () => {
  test("when another executable replaces the one that started them", async () => {
    const reference = await open(await referenceDriver(work));
    const template = await make(reference, "replaced");
    const one = await restore(reference, "sb-a", template);
    const about = '{"schema_version":1,"name":"other","version":"1","capabilities":[]}';
    const other = await open(
      await withVerb("capabilities", `cat >/dev/null; echo '${about}'; exit`),
    );
    const why = "it was started by the executable reference, and this one is other";
    expect(await other.list()).toEqual([{ ...one, note: why }]);
    await expect(other.remove("sb-a")).rejects.toMatchObject({ code: "sandbox_unavailable" });
    expect(await other.reap()).toEqual([]);
    expect(await note(one, "mine")).toBe("mine");
    expect(await reference.list()).toEqual([one]);
    await reference.removeSnapshot(template);
  });

  test("when the executable fails to list one of them", async () => {
    const script = `request=$(cat)
case "$request" in *sb-bad*) ${REFUSES} ;; esac
printf %s "$request" | ${await referenceDriver(work)} list; exit`;
    const driver = await open(await withVerb("list", script));
    const template = await make(driver, "listed");
    const good = await restore(driver, "sb-good", template);
    const bad = await restore(driver, "sb-bad", template);
    const note: unknown = expect.stringContaining("not today");
    expect(await driver.list()).toEqual([good, { ...bad, note }]);
    await driver.removeSnapshot(template);
  });

  test("when a record cannot be read; the folder also stays after the sandbox has died", async () => {
    const reference = await open(await referenceDriver(work));
    const template = await make(reference, "damaged-record");
    const one = await restore(reference, "sb-a", template);
    const record = join(sandboxesDir, "sb-a/sandbox.json");
    const text = readFileSync(record);
    writeFileSync(record, "{");
    const { ports, pid } = one;
    expect(await reference.list()).toMatchObject([
      { sandboxId: "sb-a", ports, pid, hasLostRecord: true },
    ]);
    expect(await reference.reap(new Set(["sb-a"]))).toEqual([]);
    writeFileSync(record, text);
    expect(await reference.list()).toEqual([one]);

    process.kill(pid!, "SIGKILL");
    await expect.poll(() => reference.list()).toEqual([]);
    expect(await reference.ended()).toEqual([one]);
    expect(await reference.reap()).toEqual([]);
    expect(readdirSync(sandboxesDir)).toEqual(["sb-a"]);
    await reference.remove("sb-a");
    await reference.removeSnapshot(template);
  });
});

test("a socket in the instance's folder leads to the agent in its guest", async () => {
  const driver = await open(await referenceDriver(work));
  const template = await make(driver, "with-agent");
  await restore(driver, "sb-a", template);
  await expect(driver.guest("sb-a")).rejects.toMatchObject({ code: "driver_unsupported" });
  // Stands for the guest's serial port.
  const server = createServer((socket) => {
    const agent = spawn(AGENT, [], { stdio: ["ignore", "inherit", "inherit", "pipe"] });
    const port = agent.stdio[3] as Duplex;
    // Bytes may be on their way when either end closes.
    for (const end of [socket, port]) end.on("error", () => undefined);
    socket.pipe(port).pipe(socket);
    socket.on("close", () => agent.kill());
  });
  await new Promise<void>((done) =>
    server.listen(join(sandboxesDir, "sb-a/instance/agent.sock"), done),
  );
  const command = { argv: ["echo", "here"], env: [], user: "", workingDir: "/" };
  const output = (await (await driver.guest("sb-a")).start(command)).output();
  const first = await output.next();
  expect(Buffer.from((first.value as { bytes: Uint8Array }).bytes).toString()).toBe("here\n");
  await driver.close({ keepSandboxes: true });
  await new Promise((done) => server.close(done));
  await driver.removeSnapshot(template);
});

describe("with an executable that fails", () => {
  test("at its start, the driver is unavailable, with the executable's message", async () => {
    const json = '{"schema_version":1,"available":false,"detail":"no /dev/vmm here"}';
    const path = await withVerb("probe", `cat >/dev/null; echo '${json}'; exit 0`);
    await expect(open(path)).rejects.toMatchObject({
      code: "driver_unavailable",
      message: "reference 1.0: no /dev/vmm here",
    });
  });

  test.each(["boot", "snapshot"])("at %s, a template's boot leaves nothing", async (verb) => {
    const driver = await open(await withVerb(verb, REFUSES));
    const lines: string[] = [];
    const dir = join(templatesDir, "failing");
    const making = driver.makeSnapshot(
      { templateId: "tpl-x", rootfsPath, guest, dir },
      { onLog: (line) => lines.push(line) },
    );
    await expect(making).rejects.toMatchObject({
      code: verb === "boot" ? "guest_boot_failed" : "snapshot_failed",
      cause: { message: expect.stringContaining("not today (failed, exit code 1)") },
    });
    expect(readdirSync(templatesDir)).toEqual([]);
    expect(await processesBelow(work)).toEqual([]);
  });

  test("at stop, the sandbox keeps its folder until it is ended", async () => {
    const reference = await open(await referenceDriver(work));
    const template = await make(reference, "kept");
    const one = await restore(reference, "sb-a", template);
    const failing = await open(await withVerb("stop", REFUSES));
    await expect(failing.remove("sb-a")).rejects.toMatchObject({ code: "driver_failed" });
    opened.pop();
    expect(await reference.list()).toEqual([one]);
    await reference.remove("sb-a");
    await reference.remove("sb-a");
    await reference.removeSnapshot(template);
  });

  test("at list, the driver does not report that nothing runs", async () => {
    const reference = await open(await referenceDriver(work));
    const template = await make(reference, "listed");
    await restore(reference, "sb-a", template);
    const failing = await open(await withVerb("list", "exit 9"));
    await expect(failing.list()).rejects.toMatchObject({ code: "driver_failed" });
    opened.pop();
    await reference.removeSnapshot(template);
  });

  test("leftovers of a killed boot are ended by the next start", async () => {
    const reference = await open(await referenceDriver(work));
    const left = join(templatesDir, "cut.new/instance");
    mkdirSync(left, { recursive: true });
    const template = await make(reference, "whole");
    const one = await restore(reference, "sb-a", template);
    // The state after a crash during a start.
    const path = join(sandboxesDir, "sb-a/sandbox.json");
    const record = JSON.parse(readFileSync(path, "utf8")) as object;
    writeFileSync(path, JSON.stringify({ ...record, ports: undefined }));
    expect(await reference.reap()).toEqual([one.pid]);
    expect(readdirSync(templatesDir)).toEqual(["whole"]);
    await reference.removeSnapshot(template);
  });
});
