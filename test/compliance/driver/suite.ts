/**
 * The contract of `RuntimeDriver` as tests. Each capability has one test: of its operation where
 * the driver has it, and of the refusal where it has not.
 */
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterEach, describe, expect, test } from "vitest";
import { DRIVER_FILE, findDriver } from "../../../src/runtime/vm/folders/sandbox-folders.ts";
import {
  assertCapability,
  toCapabilities,
  type DriverCapability,
  type DriverSandbox,
  type DriverSnapshot,
  type DriverVolume,
  type GuestSpec,
  type RuntimeDriver,
} from "../../../src/domain/index.ts";

/** A driver on its host, with one template. The test file opens it before the tests. */
export interface Subject {
  readonly driver: RuntimeDriver;
  readonly template: DriverSnapshot;
  readonly guest: GuestSpec;
  readonly rootfsPath: string;
  /** Opens the driver again, as the next daemon would. */
  openAgain(): Promise<void>;
  sandboxDir(id: string): string;
  templateDir(id: string): string;
  /** Reads a word from the guest, after storing it if one is given. Absent without guests. */
  note?(sandbox: DriverSandbox, word?: string): Promise<string>;
  /** Creates the image of a volume. Absent if the driver has no volumes. */
  createVolume?(path: string): Promise<void>;
  /** Makes a file from another host known to a simulated host. */
  receive?(path: string): void;
}

export interface Traits {
  readonly capabilities: readonly DriverCapability[];
  /** Its guests have this project's agent. */
  readonly hasAgent: boolean;
  /** Its folders are on the real disk. */
  readonly hasFolders: boolean;
}

const withCode = (code: string) => ({ code });
const ids = (sandboxes: readonly DriverSandbox[]) => sandboxes.map((one) => one.sandboxId).sort();

/** Operations on the subject, whose results are removed after each test. */
function operations(on: Subject) {
  const snapshots: DriverSnapshot[] = [];
  afterEach(async () => {
    const { driver } = on;
    for (const id of ids([...(await driver.list()), ...(await driver.paused())])) {
      await driver.remove(id);
    }
    for (const snapshot of snapshots.splice(0)) await driver.removeSnapshot(snapshot);
  });
  const keep = (snapshot: DriverSnapshot) => (snapshots.push(snapshot), snapshot);
  return {
    keep,
    restore: (sandboxId: string, snapshot = on.template, volumes: DriverVolume[] = []) => {
      const dir = on.sandboxDir(sandboxId);
      const started = on.driver.restore({ sandboxId, snapshot, guest: on.guest, dir, volumes });
      // Only a start reports the largest size, and the tests compare its result with the list.
      return started.then(({ maxSize, ...listed }) => listed);
    },
    take: async (sandboxId: string, snapshotId: string, options?: { signal: AbortSignal }) => {
      const input = { sandboxId, snapshotId, dir: on.templateDir(snapshotId) };
      return keep(await on.driver.snapshotSandbox(input, options));
    },
    rollBack: (sandboxId: string, snapshot: DriverSnapshot) =>
      on.driver.rollback({ sandboxId, snapshot, guest: on.guest }),
    restart: async () => {
      await on.driver.close({ keepSandboxes: true });
      await on.openAgain();
    },
    write: (sandbox: DriverSandbox, word: string) => on.note?.(sandbox, word),
    /** A driver without guests has no state to compare. */
    expectNote: async (sandbox: DriverSandbox, word: string) => {
      const wanted = on.driver.capabilities.runsGuests ? word : undefined;
      expect(await on.note?.(sandbox)).toBe(wanted);
    },
    /** A snapshot whose files do not exist. */
    missing: (): DriverSnapshot => ({ ...on.template, dir: on.templateDir("missing") }),
  };
}

/** Declares the tests of the operations that every driver has. */
function describeCore(on: Subject, traits: Traits): void {
  const { restore, restart, write, expectNote, missing } = operations(on);

  test("is available, and its template is complete and has the driver's versions", async () => {
    const { driver, template } = on;
    expect(await driver.probe()).toMatchObject({ available: true });
    expect(template.driver).toBe(driver.name);
    expect(await driver.versions()).toMatchObject(template.versions);
    expect(template).not.toHaveProperty("snapshotId");
    expect(await driver.verifySnapshot(template)).toBeUndefined();
    expect(await driver.verifySnapshot(missing())).toBeTypeOf("string");
    await driver.removeSnapshot(missing());
  });

  test("starts independent sandboxes with unique ids, and stops each alone", async () => {
    const [first, second] = [await restore("first"), await restore("second")];
    expect(first).toMatchObject({ sandboxId: "first", templateId: on.template.templateId });
    await write(first, "first");
    await write(second, "second");
    await expect(restore("first")).rejects.toMatchObject(withCode("sandbox_already_exists"));
    await expectNote(first, "first");
    expect(await on.driver.usage()).toMatchObject({ sandboxes: 2 });
    for (const id of ["first", "first", `../templates/${on.template.templateId}`]) {
      await on.driver.remove(id);
    }
    expect(await on.driver.list()).toEqual([second]);
    expect(await on.driver.ended()).toEqual([]);
    expect(existsSync(on.sandboxDir("first"))).toBe(false);
    expect(await on.driver.verifySnapshot(on.template)).toBeUndefined();
    await expectNote(second, "second");
  });

  test("leaves nothing when a snapshot cannot be restored", async () => {
    await expect(restore("none", missing())).rejects.toMatchObject(withCode("restore_failed"));
    expect(await on.driver.list()).toEqual([]);
    expect(existsSync(on.sandboxDir("none"))).toBe(false);
  });

  test("adopts the sandboxes of the previous daemon, and does not reap them", async () => {
    const sandbox = await restore("adopted");
    await write(sandbox, "mine");
    await restart();
    expect(await on.driver.reap()).toEqual([]);
    expect(await on.driver.list()).toEqual([sandbox]);
    await expectNote(sandbox, "mine");
  });

  if (!traits.hasFolders) return;
  test("names itself in a sandbox's folder, and knows a folder of 0.1.0 without that", async () => {
    const sandbox = await restore("named");
    const dir = on.sandboxDir("named");
    expect(await findDriver(dir)).toBe(on.driver.name);
    rmSync(join(dir, DRIVER_FILE));
    expect(await findDriver(dir)).toBe(on.driver.name);
    await restart();
    expect(await on.driver.reap()).toEqual([]);
    expect(await on.driver.list()).toEqual([sandbox]);
  });
}

/** Declares one test for each capability that an operation depends on. */
export function describeCapabilities(on: Subject, traits: Traits): void {
  const { keep, restore, take, rollBack, restart, write, expectNote, missing } = operations(on);
  const has = toCapabilities(traits.capabilities);
  const notFound = withCode("sandbox_not_found");
  const sandboxId = "one";

  /** Both callbacks get a running sandbox whose note is "before". */
  function capability(
    name: DriverCapability,
    title: string,
    cases: {
      works: (sandbox: DriverSandbox) => Promise<void>;
      refused: (() => Promise<unknown>)[];
    },
  ): void {
    test(has[name] ? title : `refuses ${name}, and leaves the sandbox as it is`, async () => {
      const sandbox = await restore(sandboxId);
      await write(sandbox, "before");
      if (has[name]) return cases.works(sandbox);
      for (const attempt of cases.refused) {
        await expect(attempt()).rejects.toMatchObject(withCode("driver_unsupported"));
      }
      expect(await on.driver.list()).toEqual([sandbox]);
      await expectNote(sandbox, "before");
    });
  }

  test("declares its capabilities, with those that they are made of", () => {
    const { capabilities: own } = on.driver;
    expect(own).toEqual(has);
    expect(!own.commit || (own.snapshot && own.transfer)).toBe(true);
    expect(!own.buildSteps || (own.commit && own.guestAccess)).toBe(true);
    expect(!own.networkRules || own.isolation).toBe(true);
  });

  capability("snapshot", "takes a snapshot of one moment, while the sandbox continues", {
    async works(sandbox) {
      const signal = AbortSignal.abort(new Error("no longer wanted"));
      await expect(take(sandboxId, "aborted", { signal })).rejects.toThrow("no longer wanted");
      await expect(take("nobody", "none")).rejects.toMatchObject(notFound);
      const snapshot = await take(sandboxId, "snap");
      const origin = { templateId: sandbox.templateId, snapshotId: "snap" };
      expect(snapshot).toMatchObject({ ...origin, versions: on.template.versions });
      await write(sandbox, "after");
      const copy = await restore("copy", snapshot);
      expect(copy).toMatchObject(origin);
      await expectNote(copy, "before");
      await expectNote(sandbox, "after");
    },
    refused: [() => take(sandboxId, "snap")],
  });

  capability("rollback", "rolls back in the order of the calls, and keeps the ports", {
    async works(sandbox) {
      const snapshot = await take(sandboxId, "snap");
      await write(sandbox, "after");
      await expect(rollBack("nobody", snapshot)).rejects.toMatchObject(notFound);
      const failing = rollBack(sandboxId, missing());
      await expect(failing).rejects.toMatchObject(withCode("restore_failed"));
      await expectNote(sandbox, "after");
      const rolled = await Promise.all(
        [on.template, snapshot].map((to) => rollBack(sandboxId, to)),
      );
      expect(rolled.map(({ snapshotId }) => snapshotId)).toEqual([undefined, "snap"]);
      expect(await on.driver.list()).toMatchObject([{ snapshotId: "snap", ports: sandbox.ports }]);
      await expectNote(sandbox, "before");
    },
    refused: [() => rollBack(sandboxId, on.template)],
  });

  const pause = () => on.driver.pause({ sandboxId });
  const resume = () => on.driver.resume({ sandboxId, guest: on.guest });
  capability("pause", "pauses a sandbox, which the next daemon can resume or stop", {
    async works() {
      await expect(resume()).rejects.toMatchObject(notFound);
      await pause();
      await expect(pause()).rejects.toMatchObject(notFound);
      await restart();
      expect(await on.driver.reap()).toEqual([]);
      expect([...(await on.driver.list()), ...(await on.driver.ended())]).toEqual([]);
      expect(ids(await on.driver.paused())).toEqual([sandboxId]);
      await expectNote(await resume(), "before");
      expect(ids(await on.driver.list())).toEqual([sandboxId]);
      await pause();
      await on.driver.remove(sandboxId);
      expect(await on.driver.paused()).toEqual([]);
      expect(existsSync(on.sandboxDir(sandboxId))).toBe(false);
    },
    refused: [pause, resume],
  });

  capability("sleep", "puts a sandbox to sleep, and a handle or a port wakes it", {
    async works(sandbox) {
      const { sleep } = on.driver;
      const guest = await on.driver.guest(sandboxId);
      const { signal } = new AbortController();
      let waking: Promise<unknown> | undefined;
      sleep!.onDemand(async () => {
        await (waking ??= resume());
      });
      for (const use of [() => guest.stat("/"), () => expectNote(sandbox, "before")]) {
        waking = undefined;
        // It refuses while the guest works, or still has the connection of the note.
        await expect.poll(() => sleep!.begin(sandboxId, { signal })).toBe(true);
        expect([await on.driver.list(), ids(await on.driver.paused())]).toEqual([[], [sandboxId]]);
        await use();
        await Promise.resolve(waking);
        expect(await on.driver.list()).toMatchObject([{ sandboxId, ports: sandbox.ports }]);
      }
    },
    refused: [async () => on.driver.sleep ?? assertCapability(on.driver, "sleep")],
  });

  const fork = (...wanted: string[]) => {
    const copies = wanted.map((id) => ({ sandboxId: id, dir: on.sandboxDir(id) }));
    return on.driver.fork({ sandboxId, copies, guest: on.guest });
  };
  capability("fork", "forks a sandbox, and a copy that cannot start fails alone", {
    async works(sandbox) {
      const [copy, taken] = await fork("copy", sandboxId);
      expect(taken).toMatchObject(withCode("sandbox_already_exists"));
      expect(ids(await on.driver.list())).toEqual(["copy", sandboxId]);
      await write(sandbox, "after");
      await expectNote(copy as DriverSandbox, "before");
    },
    refused: [() => fork("copy")],
  });

  const importAs = async (
    id: string,
    {
      description,
      files,
    }: Pick<Parameters<RuntimeDriver["importSnapshot"]>[0], "description" | "files">,
    rootfsPath = on.rootfsPath,
  ) => {
    const { versions } = on.template;
    const input = { templateId: id, versions, description, files, rootfsPath };
    return keep(await on.driver.importSnapshot({ ...input, dir: on.templateDir(id) }));
  };
  capability("transfer", "starts a snapshot from its exported files", {
    async works() {
      const snapshot = await take(sandboxId, "snap");
      const exported = await on.driver.exportSnapshot(snapshot);
      const files = exported.files.map((file) => ({ ...file, path: `${file.path}-lost` }));
      const lacking = importAs("lacking", { ...exported, files });
      await expect(lacking).rejects.toMatchObject(withCode("snapshot_failed"));
      for (const { path } of exported.files) on.receive?.(path);
      const imported = await importAs("imported", exported);
      await on.driver.removeSnapshot(snapshot);
      const again = on.driver.exportSnapshot(snapshot);
      await expect(again).rejects.toMatchObject(withCode("snapshot_not_found"));
      const copy = await restore("copy", imported);
      expect(copy.templateId).toBe("imported");
      await expectNote(copy, "before");
    },
    refused: [
      () => on.driver.exportSnapshot(on.template),
      () => importAs("imported", { description: {}, files: [] }),
    ],
  });

  const flatPath = () => `${on.templateDir("flat")}.ext4`;
  capability("commit", "writes out a snapshot's disk, on which the snapshot then runs", {
    async works() {
      const to = flatPath();
      const lacking = on.driver.flattenSnapshot({ snapshot: missing(), to });
      await expect(lacking).rejects.toMatchObject(withCode("snapshot_not_found"));
      const flat = await on.driver.flattenSnapshot({ snapshot: await take(sandboxId, "snap"), to });
      expect(flat.rootfs.digest).toMatch(/^sha256:[0-9a-f]{64}$/);
      const exported = await on.driver.exportSnapshot(flat.snapshot);
      for (const path of [to, ...exported.files.map((file) => file.path)]) on.receive?.(path);
      await expectNote(await restore("copy", await importAs("committed", exported, to)), "before");
    },
    refused: [() => on.driver.flattenSnapshot({ snapshot: on.template, to: flatPath() })],
  });

  const share = (snapshot: DriverSnapshot) =>
    on.driver.copySnapshot({ templateId: "shared", snapshot, dir: on.templateDir("shared") });
  capability("copySnapshot", "shares a snapshot with a template that outlives the original", {
    async works() {
      const snapshot = await take(sandboxId, "snap");
      const shared = keep(await share(snapshot));
      await on.driver.removeSnapshot(snapshot);
      await expectNote(await restore("copy", shared), "before");
    },
    refused: [() => share(on.template)],
  });

  const volume = (): DriverVolume => {
    const path = `${on.templateDir("volume")}.ext4`;
    return { name: "data", path, mountPath: "/data", readOnly: false };
  };
  capability("volumes", "lists a sandbox with its volumes, and does not copy its memory", {
    async works() {
      await on.createVolume?.(volume().path);
      const sandbox = await restore("attached", on.template, [volume()]);
      expect(await on.driver.list()).toContainEqual({ ...sandbox, volumes: [volume()] });
      await expect(take("attached", "snap")).rejects.toMatchObject(withCode("sandbox_has_volumes"));
    },
    refused: [() => restore("attached", on.template, [volume()])],
  });

  const deny = (id: string) =>
    on.driver.setNetwork(id, { ...on.guest, network: { allowOut: [], denyOut: ["0.0.0.0/0"] } });
  capability("networkRules", "changes network rules, which leave exposed ports reachable", {
    async works(sandbox) {
      await expect(deny("nobody")).rejects.toMatchObject(notFound);
      await deny(sandboxId);
      await expectNote(sandbox, "before");
    },
    refused: [() => deny(sandboxId)],
  });

  const access = () => on.driver.guest(sandboxId);
  const echo = async (script: string) => {
    const argv = ["/bin/sh", "-c", script];
    return (await access()).start({ argv, env: [], user: "", workingDir: "/" });
  };
  const title = traits.hasAgent ? "runs commands in a guest" : "refuses a guest without the agent";
  capability("guestAccess", title, {
    async works() {
      if (!traits.hasAgent) {
        return expect(access()).rejects.toMatchObject(withCode("driver_unsupported"));
      }
      const ended = await (await echo("exit 3")).output().next();
      expect(ended).toMatchObject({ done: true, value: { code: 3 } });
    },
    refused: [access],
  });

  const readLog = async () => Buffer.from((await on.driver.commandLog(sandboxId)).bytes).toString();
  capability("commandLog", "keeps the log of a sandbox's command", {
    async works() {
      await echo("echo logged > /proc/1/fd/1");
      await expect.poll(readLog).toContain("logged\n");
    },
    refused: [readLog],
  });
}

/** Declares the whole suite. */
export function describeDriver(on: Subject, traits: Traits): void {
  describe("every driver", () => describeCore(on, traits));
  describe("by its capabilities, the driver", () => describeCapabilities(on, traits));
}
