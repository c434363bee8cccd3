/** Why real guests end, as their driver finds out, also when another one has started them. */
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { startTicks } from "../../../src/system/processes/process-id.ts";
import { toExitStatus } from "../../../src/runtime/vm/supervision/exits.ts";
import type { DriverExit } from "../../../src/domain/index.ts";
import { shareGuests } from "./guests.ts";

/**
 * Fills half of the free memory with a file, and the rest with a program, then exits as a shell
 * does whose program was killed.
 */
const HUNGRY = `head -c 30000000 /dev/zero > /dev/shm/full
/bin/busybox dd if=/dev/zero of=/dev/null bs=60M
exit 137`;
const on = shareGuests("scripted");

/** Ends a sandbox, and waits until its driver tells why. */
async function endBy(sandboxId: string, act: (pid: number) => Promise<unknown>) {
  const { driver } = on;
  const [sandbox] = await driver.list();
  const ended = new Promise<[string, number]>((resolve) =>
    driver.watchExits?.((...end) => resolve(end)),
  );
  await act(sandbox!.pid!);
  expect(await ended).toEqual([sandboxId, sandbox!.pid]);
  return driver.exitStatus?.(sandboxId);
}

const kill = async (pid: number) => process.kill(pid, "SIGKILL");
const sendScript = (sandboxId: string, script: string) => async () => {
  const guest = await on.driver.guest(sandboxId);
  const content = (async function* () {
    yield Buffer.from(script);
  })();
  // The guest may be gone before it has responded.
  await guest.write("/srv/end", content, { user: "" }).catch(() => undefined);
};
const CASES: [string, (id: string) => (pid: number) => Promise<unknown>, Partial<DriverExit>][] = [
  ["its command's exit code", (id) => sendScript(id, "exit 7"), { reason: "exited", exitCode: 7 }],
  ["a lack of memory", (id) => sendScript(id, HUNGRY), { reason: "out_of_memory", exitCode: 137 }],
  [
    "being switched off from inside",
    (id) => async () => {
      const guest = await on.driver.guest(id);
      const words = ["/bin/busybox", "poweroff", "-f"];
      await guest.start({ argv: words, env: [], user: "", workingDir: "/" }).catch(() => undefined);
    },
    { reason: "powered_off" },
  ],
  [
    "the end of its VM on the host",
    () => kill,
    { reason: "killed", detail: "its VM was ended on the host" },
  ],
];

test.each(CASES)("a sandbox ends by %s", async (_what, act, end) => {
  await on.restore("one");
  onTestFinished(() => on.driver.remove("one"));
  expect(await endBy("one", act("one"))).toMatchObject(end);
});

const listFrozenMarks = (sandboxId: string) =>
  readdirSync(on.sandboxDir(sandboxId)).filter((name) => name.startsWith("frozen-"));

test("a freeze that comes after the end of its VM leaves no mark", async () => {
  await on.restore("late");
  onTestFinished(() => on.driver.remove("late"));
  await endBy("late", kill);
  await expect(on.driver.setFrozen!("late", true)).rejects.toThrow();
  expect(listFrozenMarks("late")).toEqual([]);
});

test("a freeze during which its VM ends leaves no mark", async () => {
  await on.restore("stuck");
  onTestFinished(() => on.driver.remove("stuck"));
  await endBy("stuck", async (pid) => {
    process.kill(pid, "SIGSTOP");
    const freezing = expect(on.driver.setFrozen!("stuck", true)).rejects.toThrow();
    await expect.poll(() => listFrozenMarks("stuck")).toHaveLength(1);
    await kill(pid);
    await freezing;
  });
  await expect.poll(() => listFrozenMarks("stuck")).toEqual([]);
});

test("the kernel would end a guest before the daemon when the host runs out of memory", async () => {
  const { pid } = await on.restore("first");
  const readScore = (of: unknown) =>
    Number(readFileSync(`/proc/${String(of)}/oom_score_adj`, "utf8"));
  expect(readScore(pid)).toBe(Math.min(1_000, Math.max(0, readScore("self")) + 500));
});

test("a sandbox can be stopped while somebody connects to it", async () => {
  for (let round = 0; round < 20; round++) {
    const id = `hasty-${round}`;
    await on.restore(id);
    let isStopped = false;
    const stopped = on.driver.remove(id).finally(() => (isStopped = true));
    const attempts: Promise<unknown>[] = [];
    while (!isStopped) {
      attempts.push(on.driver.guest(id).catch(() => undefined));
      await setImmediate();
    }
    await Promise.all([stopped, ...attempts]);
    await expect(on.driver.guest(id)).rejects.toMatchObject({ code: "sandbox_not_found" });
    expect(await on.driver.list()).toEqual([]);
  }
});

test("the next driver finds out as well, and what ended without one is unknown", async () => {
  await on.restore("two");
  await on.driver.close({ keepSandboxes: true });
  await on.openAgain();
  expect(await endBy("two", sendScript("two", "exit 3"))).toEqual({
    reason: "exited",
    exitCode: 3,
  });
  await on.driver.remove("two");
  const { pid } = await on.restore("three");
  await on.driver.close({ keepSandboxes: true });
  process.kill(pid!, "SIGKILL");
  await expect.poll(on.processes).toEqual([]);
  await on.openAgain();
  expect(await on.driver.exitStatus?.("three")).toEqual({ reason: "unknown" });
  // As if the host had booted since.
  const path = join(on.sandboxDir("three"), "vm.json");
  const record = readFileSync(path, "utf8");
  writeFileSync(path, record.replace(/"boot":"[^"]*"/, '"boot":"earlier"'));
  expect(await on.driver.exitStatus?.("three")).toEqual({ reason: "node_lost" });
  // As if the daemon's container had started again, in a namespace with the same number.
  const beforeInit = Number(await startTicks(1)) - 1;
  writeFileSync(path, record.replace(/"startTicks":"\d+"/, `"startTicks":"${beforeInit}"`));
  expect(await on.driver.exitStatus?.("three")).toEqual({ reason: "node_lost" });
});

test("an earlier lack of memory explains only an end by force", () => {
  const log = "kernel: Out of memory: Killed process 9 (sh) total-vm:1kB\nmore\n";
  const main = (code: number, signal: number) => ({ code, signal, error: 0 });
  const why = (end: ReturnType<typeof main> | undefined, isGuestShutdown = true) =>
    toExitStatus({ main: end, isGuestShutdown, log }).reason;
  expect(why(main(137, 0))).toBe("out_of_memory");
  expect(why(main(0, 0))).toBe("exited");
  expect(why(undefined)).toBe("out_of_memory");
  expect(why(undefined, false)).toBe("killed");
});

test("the periodic calls report nothing of an idle sandbox, and then its writes and its end", async () => {
  const { driver } = on;
  const { pid } = await on.restore("one");
  onTestFinished(() => driver.remove("one"));
  const take = async (isFull = false) => ({
    survey: await driver.takeSurveyChanges!({ paused: false, ended: false, isFull }),
    sizes: await driver.disks!.takeSizeChanges({ isFull }),
    guests: await driver.disks!.takeGuestChanges({ isFull }),
    traffic: await driver.takeChangedTraffic!(),
  });
  const guest = await driver.guest("one");
  expect((await take(true)).survey.changed).toMatchObject([["one", { found: { pid } }]]);
  const same = { changed: [], removed: [], size: 1 };
  await expect.poll(() => take()).toEqual({ survey: same, sizes: same, guests: same, traffic: [] });

  const script = "head -c 2000000 /dev/urandom > /srv/large; /bin/busybox sync";
  const command = { argv: ["/bin/sh", "-c", script], env: [], user: "", workingDir: "/" };
  await (
    await guest.start(command)
  ).ended;
  const large = expect.toSatisfy((bytes: number) => bytes > 2_000_000);
  expect(await take()).toMatchObject({
    survey: same,
    sizes: { changed: [["one", large]] },
    guests: { changed: [[`one/${pid}`, { diskBytes: large }]] },
    traffic: [{ sandboxId: "one", pid }],
  });

  await driver.remove("one");
  const gone = { changed: [], removed: ["one"], size: 0 };
  expect(await take()).toMatchObject({ survey: gone, sizes: gone, guests: { size: 0 } });
});
