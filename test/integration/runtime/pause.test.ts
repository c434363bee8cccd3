/** Real guests that are paused, resumed and copied. */
import { once } from "node:events";
import { readdirSync, renameSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import type { DriverSandbox, GuestCommand, ProcessOutput } from "../../../src/domain/index.ts";
import { fetchState } from "../../support/guest.ts";
import { shareGuests } from "./guests.ts";

const on = shareGuests();
const { guest, restore, processes, sandboxDir } = on;

const command = (...words: string[]): GuestCommand => ({
  argv: words,
  env: [],
  user: "",
  workingDir: "/",
});

/** Runs a command in the sandbox, and returns what it prints. */
async function say(sandboxId: string, ...words: string[]): Promise<string> {
  const output = (await (await on.driver.guest(sandboxId)).start(command(...words))).output();
  const parts: ProcessOutput[] = [];
  for (;;) {
    const next = await output.next();
    if (next.done === true) break;
    parts.push(next.value);
  }
  return Buffer.concat(parts.map(({ bytes }) => bytes)).toString();
}
const resume = (sandboxId: string) => on.driver.resume({ sandboxId, guest });
const portOf = ({ ports }: DriverSandbox) => ports["80"]!.port;

/** Writes to a file that it has opened, and counts in memory. */
const COUNTING = "exec 3>>/srv/count; n=0; while :; do n=$((n+1)); echo $n >&3; sleep 0.2; done";

describe("a paused sandbox", () => {
  test("goes on with its processes, files, ports and log, and its clock is right", async () => {
    const before = await restore("one");
    await fetchState(before, "mine");
    const access = await on.driver.guest("one");
    const started = await access.start(command("/bin/sh", "-c", COUNTING));
    await expect.poll(() => say("one", "cat", "/srv/count")).toContain("2\n");
    await on.driver.pause({ sandboxId: "one" });
    expect(await processes()).toEqual([]);
    expect(await on.driver.list()).toEqual([]);
    expect(await on.driver.ended()).toEqual([]);
    const left = readdirSync(sandboxDir("one")).filter((name) => !name.startsWith("command-"));
    expect(left.sort()).toEqual(["driver", "paused", "qemu.log", "vm.json"]);

    // The next daemon, perhaps on a host that has booted again.
    await on.driver.close({ keepSandboxes: true });
    await on.openAgain();
    expect(await on.driver.paused()).toMatchObject([{ sandboxId: "one", templateId: "tpl" }]);
    expect(await on.driver.reap()).toEqual([]);
    const after = await resume("one");
    expect(after.ports).toEqual(before.ports);
    const { note, seconds } = await fetchState(after);
    expect(note).toBe("mine");
    expect(Math.abs(seconds - Date.now() / 1_000)).toBeLessThan(3);
    const found = await (await on.driver.guest("one")).processes();
    expect(found.map(({ pid }) => pid)).toEqual([started.pid]);
    const lines = (await say("one", "cat", "/srv/count")).trim().split("\n").map(Number);
    expect(lines).toEqual(lines.map((_, index) => index + 1));
    const last = lines.length + 1;
    await expect.poll(() => say("one", "cat", "/srv/count")).toContain(`\n${last}\n`);
    expect(on.listSandboxFolders()).toEqual(["one"]);
  });

  test("gets another port if somebody has taken its own, and can be paused again", async () => {
    const before = await restore("two");
    await on.driver.pause({ sandboxId: "two" });
    const taken = createServer().listen(portOf(before), "127.0.0.1");
    await once(taken, "listening");
    const after = await resume("two").finally(() => taken.close());
    expect(portOf(after)).not.toBe(portOf(before));
    await fetchState(after, "second");
    await on.driver.pause({ sandboxId: "two" });
    expect((await fetchState(await resume("two"))).note).toBe("second");
  });

  test("stays paused when it cannot be resumed, and runs on when it cannot be paused", async () => {
    const sandbox = await restore("three");
    await fetchState(sandbox, "kept");
    // A file in the place of the folder for its state.
    writeFileSync(join(sandboxDir("three"), "paused"), "");
    const failing = on.driver.pause({ sandboxId: "three" });
    await expect(failing).rejects.toMatchObject({ code: "snapshot_failed" });
    renameSync(join(sandboxDir("three"), "paused"), join(on.short, "removed"));
    expect((await fetchState(sandbox)).note).toBe("kept");
    const abort = new AbortController();
    const aborted = on.driver.pause({ sandboxId: "three" }, { signal: abort.signal });
    abort.abort(new Error("not now"));
    await expect(aborted).rejects.toThrow("not now");
    expect((await fetchState(sandbox)).note).toBe("kept");

    await on.driver.pause({ sandboxId: "three" });
    const state = join(sandboxDir("three"), "paused/state");
    renameSync(state, `${state}.away`);
    await expect(resume("three")).rejects.toMatchObject({ code: "restore_failed" });
    expect(await processes()).toEqual([]);
    renameSync(`${state}.away`, state);
    expect((await fetchState(await resume("three"))).note).toBe("kept");
  });
});

describe("copies of a running sandbox", () => {
  test("have the same memory, each with its own names, randomness and clock", async () => {
    const sandbox = await restore("origin");
    await fetchState(sandbox, "shared");
    const ids = Array.from({ length: 8 }, (_, index) => `copy-${index}`);
    const copies = ids.map((sandboxId) => ({ sandboxId, dir: sandboxDir(sandboxId) }));
    // One of them fails alone.
    copies.push({ sandboxId: "origin", dir: sandboxDir("origin") });
    const made = await on.driver.fork({ sandboxId: "origin", copies, guest });
    expect(made.at(-1)).toMatchObject({ code: "sandbox_already_exists" });
    const seen = [];
    for (const one of made.slice(0, -1)) {
      if (one instanceof Error) throw one;
      const state = await fetchState(one);
      expect(state.note).toBe("shared");
      expect(Math.abs(state.seconds - Date.now() / 1_000)).toBeLessThan(5);
      const names = await say(one.sandboxId, "cat", "/etc/hostname", "/etc/machine-id");
      seen.push(state.random, ...names.trim().split("\n"));
    }
    expect(new Set(seen).size).toBe(3 * ids.length);
    expect(seen).toContain("copy-7");
    expect((await fetchState(sandbox)).note).toBe("shared");
    const folders = on.listSandboxFolders().sort();
    expect(folders).toEqual([...ids, "origin"].sort());
  });
});
