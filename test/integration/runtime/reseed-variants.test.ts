/** Programs are held in every kind of guest and save, and never stay held. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterEach, describe, expect, test, vi } from "vitest";
import { linkOrCopy } from "../../../src/system/files/file-copy.ts";
import { AgentConnection } from "../../../src/runtime/agent/agent-connection.ts";
import { ProcessMemory } from "../../../src/runtime/qemu/memory/guest-memory.ts";
import { ProgramHold } from "../../../src/runtime/vm/guests/program-hold.ts";
import type { SandboxExport } from "../../../src/domain/index.ts";
import { fetchState } from "../../support/guest.ts";
import { realClock } from "../../support/real-clock.ts";
import { shell } from "./guests.ts";
import {
  LOGS,
  bootRandomGuests,
  expectNoRepeats,
  readLog,
  readLogs,
  type RandomLog,
} from "./random-guests.ts";
import { fork, resume } from "./saved-guests.ts";

afterEach(() => void vi.restoreAllMocks());

const GROUPS = "/sys/fs/cgroup";
const QUIET = "</dev/null >/dev/null 2>&1";
const OTHER_PROGRAMS = `
  mkdir -p ${GROUPS}/outer/inner ${GROUPS}/frozen /mnt
  sh -c 'echo 0 > ${GROUPS}/outer/inner/cgroup.procs
    exec unshare -fp /bin/random-log ${LOGS}/log-container' ${QUIET} &
  sleep 1000 ${QUIET} & echo $! > /tmp/stopped; kill -STOP $!
  sleep 1000 ${QUIET} & echo $! > ${GROUPS}/frozen/cgroup.procs
  echo 1 > ${GROUPS}/frozen/cgroup.freeze
  exec 3<>/dev/fuse; mount -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 silent /mnt
  ls /mnt ${QUIET} & echo $! > /tmp/blocked
  until [ -s ${LOGS}/log-container ] && grep -q fuse /proc/$!/wchan; do sleep 0.1; done`;
const STATES = `
  cut -d ' ' -f 3 /proc/$(cat /tmp/stopped)/stat; grep frozen ${GROUPS}/frozen/cgroup.events
  grep -c fuse /proc/$(cat /tmp/blocked)/wchan; cat /proc/sys/kernel/sched_rt_runtime_us`;

function findLongestGapMs(log: RandomLog): number {
  const times = [...log.values()].sort((a, b) => a - b);
  return times.reduce((most, time, at) => Math.max(most, time - (times[at - 1] ?? time)), 0) / 1e6;
}

describe.each(["amd64", "arm64"])("with two processors of %s", (architecture) => {
  const on = bootRandomGuests({ cpus: 2, architecture });

  test("a fork holds nested programs, and leaves stopped, frozen and blocked ones as they are", async () => {
    await on.restore("original");
    expect(await shell(on.driver, "original", OTHER_PROGRAMS)).toBe("");
    await fork(on, "original", "copy");
    expectNoRepeats(await readLogs(on, "original", "copy"));
    for (const id of ["original", "copy"])
      expect(await shell(on.driver, id, STATES)).toBe("T\nfrozen 1\n1\n950000\n");
  });

  // The remaining cases concern the kernel's scheduler, which both architectures share.
  if (architecture !== "amd64") return;

  test("a program that keeps a processor at the top priority fails the fork, and nothing else", async () => {
    await on.restore("original");
    const start = `taskset 2 /bin/random-log ${LOGS}/top 99 ${QUIET} &`;
    const wait = `echo $! > /tmp/pid; until [ -e ${LOGS}/top ]; do sleep 0.1; done`;
    await shell(on.driver, "original", `${start} ${wait}`);
    await expect(fork(on, "original", "copy")).rejects.toThrow("programs could not be held");
    await shell(on.driver, "original", "kill -9 $(cat /tmp/pid)");
    await fork(on, "original", "copy");
    expectNoRepeats(await readLogs(on, "original", "copy"));
  });

  test("programs wait for entropy that comes late, longer than the kernel lets them starve", async () => {
    const logs: RandomLog[] = [];
    for (const id of ["one", "two"]) {
      const renew = vi.spyOn(AgentConnection.prototype, "renew");
      renew.mockImplementation(function (this: AgentConnection, identity) {
        renew.mockRestore();
        realClock.after(2_500, () => this.renew(identity));
      });
      await on.restore(id);
      logs.push(await readLog(on, id));
      await on.driver.remove(id);
    }
    expectNoRepeats(logs);
  });
});

describe("with one processor", () => {
  const on = bootRandomGuests();
  const sandboxId = "original";
  const signal = new AbortController().signal;

  /** Resumes the exported state twice, as two nodes would that each have a copy. */
  async function resumeTwice(exported: SandboxExport): Promise<RandomLog[]> {
    const dir = mkdtempSync(join(on.short, "copy-"));
    const files = exported.files.map((file, at) => ({ ...file, path: join(dir, String(at)) }));
    await Promise.all(exported.files.map(({ path }, at) => linkOrCopy(path, files[at]!.path)));
    await exported.release();
    const logs: RandomLog[] = [];
    while (logs.length < 2) {
      await on.driver.remove(sandboxId);
      await on.driver.moves!.import(sandboxId, files);
      await resume(on, sandboxId);
      logs.push(await readLog(on, sandboxId));
    }
    return logs;
  }

  test("a checkpoint that is resumed twice repeats no value", async () => {
    await on.restore(sandboxId);
    const checkpoint = await on.driver.moves!.checkpoint(sandboxId, { signal });
    expectNoRepeats([await readLog(on, sandboxId), ...(await resumeTwice(checkpoint))]);
  });

  test("a paused sandbox that is resumed twice repeats no value", async () => {
    await on.restore(sandboxId);
    await on.driver.pause({ sandboxId });
    expectNoRepeats(await resumeTwice(await on.driver.moves!.export(sandboxId)));
  });

  test.each([
    ["fork", () => fork(on, sandboxId, "copy")],
    ["pause", () => on.driver.pause({ sandboxId })],
  ])("programs continue at once after a failed %s", async (_, save) => {
    await on.restore(sandboxId);
    const refusal = new Error("the test refuses");
    vi.spyOn(ProcessMemory.prototype, "take").mockRejectedValue(refusal);
    await expect(save()).rejects.toMatchObject({ code: "snapshot_failed", cause: refusal });
    expect(findLongestGapMs(await readLog(on, sandboxId))).toBeLessThan(9_000);
  });

  /** Leaves a running guest whose programs are held, and no driver. */
  async function abandonHold() {
    const sandbox = await on.restore(sandboxId);
    const end = vi.spyOn(ProgramHold.prototype, "end").mockReturnValue();
    await on.take(sandboxId, "snap");
    await on.driver.close({ keepSandboxes: true });
    end.mockRestore();
    return sandbox;
  }

  test("the next daemon releases programs that were left held", async () => {
    await abandonHold();
    await on.openAgain();
    expect(findLongestGapMs(await readLog(on, sandboxId))).toBeLessThan(9_000);
  });

  test("without any daemon, the guest releases them by itself", async () => {
    const sandbox = await abandonHold();
    const state = await fetchState(sandbox).finally(() => on.openAgain());
    expect(state.note).toBe("as built");
    expect(findLongestGapMs(await readLog(on, sandboxId))).toBeGreaterThan(9_000);
  });

  test("a guest whose agent does not respond is not forked, but can be paused", async () => {
    await on.restore(sandboxId);
    // The agent opens the file itself, and waits for as long as the file system is frozen.
    // The next connection to the guest's web server thaws the file system.
    const freeze = `count() { awk '/^Tcp: [0-9]/ { print $7 }' /proc/net/snmp; }
      before=$(count); fsfreeze --freeze /
      (while [ $(count) = $before ]; do sleep 0.2; done; fsfreeze --unfreeze /) ${QUIET} &`;
    await shell(on.driver, sandboxId, freeze);
    const access = await on.driver.guest(sandboxId);
    access
      .write("/tmp/file", Readable.from([Buffer.from("text")]), { user: "" })
      .catch(() => undefined);
    await expect(fork(on, sandboxId, "copy")).rejects.toThrow(
      "programs could not be held, so copies would repeat random values: its agent does not respond",
    );
    await on.driver.pause({ sandboxId });
    expect(on.log.lines.join("\n")).toContain("a guest is saved while its programs run");
    await fetchState(await resume(on, sandboxId));
    expect(await shell(on.driver, sandboxId, "echo up")).toBe("up\n");
  });
});
