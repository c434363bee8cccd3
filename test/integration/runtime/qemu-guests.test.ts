/**
 * Real guests under real QEMU, one after the other, in a data folder whose path is longer than a
 * socket's may be.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, readdirSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { listDiskFiles, toQemuImage } from "../../support/disks.ts";
import { fetchGuest, fetchState, webGuest } from "../../support/guest.ts";
import { bootGuests } from "./guests.ts";

const words = ["-", "", "two words", 'it\'s "$HOME" `x` \\ *', "a=b", "ünï©ode\nline", "end"];
// Prints the words as the guest's shell gets them, each followed by a NUL.
const guest = webGuest({
  command: ["/bin/sh", "-c"],
  args: [
    'printf "%s\\0" "$@" > /srv/words; cp /proc/$$/environ /srv/env; pwd > /srv/folder; ' +
      "exec httpd -f -p 80 -h /srv",
    ...words,
  ],
  env: ["GREETING=it's\ta 'test'", "odd.name=1"],
  workingDir: "/made/for/it",
});

const on = bootGuests(guest);
const { dataDir, restore, processes, sandboxDir, templateDir } = on;

describe("a template's boot", () => {
  test("leaves a complete snapshot and no process", async () => {
    expect(await on.driver.verifySnapshot(on.template)).toBeUndefined();
    expect(await processes()).toEqual([]);
    expect(readdirSync(join(dataDir, "templates"))).toEqual(["tpl"]);
    expect(readdirSync(templateDir("tpl")).sort()).toEqual([
      ...["disk", "memory.base", "memory.layer", expect.stringMatching(/^memory\.pack-/)],
      ...["qemu.log", "snapshot.json", "state"],
    ]);
    expect(on.template.timings["first_answer_ms"]).toBeGreaterThan(0);
    expect(on.consoleLines).toContain("templatecenter: command started");
    const disk = execFileSync("qemu-img", [
      "check",
      toQemuImage(listDiskFiles(templateDir("tpl"))),
    ]);
    expect(disk.toString()).toContain("No errors were found");
  });

  test("records the versions that memory snapshots depend on", async () => {
    expect(await on.driver.versions()).toMatchObject(on.template.versions);
    expect(on.template.versions).toMatchObject({
      guest_image_version: expect.stringMatching(/^1\.0\.0\+[0-9a-f]{12}$/),
      agent_version: expect.stringMatching(/^1\.2\.0\+[0-9a-f]{8}$/),
      kernel_version: expect.stringMatching(/-cloud-amd64$/),
      extra: {
        machine: "microvm",
        qemu_version: expect.stringMatching(/^\d+\./),
        cpu_model: expect.stringMatching(/^max of /),
      },
    });
    expect((await on.driver.probe()).accelerator).toBe(on.template.versions.extra["accelerator"]);
  });

  test("fails as soon as the guest's command ends, with its exit code", async () => {
    const brief = webGuest({ command: ["/bin/sh", "-c"], args: ["exit 7"] });
    const boot = on.driver.makeSnapshot(on.bootOf("brief", brief));
    const tail = expect.arrayContaining(["templatecenter: command ended with code 7"]);
    await expect(boot).rejects.toMatchObject({
      code: "guest_boot_failed",
      meta: { console_tail: tail },
    });
  });
});

describe("a sandbox", () => {
  test("runs the command with unchanged words, environment and folder", async () => {
    const sandbox = await restore("words");
    // The first word after the script is the shell's own name.
    expect((await fetchGuest(sandbox, "/words")).split("\0").slice(0, -1)).toEqual(words.slice(1));
    const env = (await fetchGuest(sandbox, "/env")).split("\0");
    expect(env).toContain("GREETING=it's\ta 'test'");
    expect(env).toContain("odd.name=1");
    expect(env).toContain("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    expect(env).toContain("HOME=/");
    expect(env).toContain("HOSTNAME=sandbox");
    expect(env).toHaveLength(guest.env.length + 4);
    expect(await fetchGuest(sandbox, "/envd")).toBe("started\n");
    expect(await fetchGuest(sandbox, "/folder")).toBe("/made/for/it\n");
  });

  test("has its own randomness, the host's time, and its own disk", async () => {
    const first = await restore("first");
    const second = await restore("second");
    expect(first.ports["80"]).not.toEqual(second.ports["80"]);
    const asked = Date.now() / 1_000;
    const [one, two] = [await fetchState(first, "first"), await fetchState(second)];
    const answered = Date.now() / 1_000;
    expect(one.random).toMatch(/^[0-9a-f]{32}$/);
    expect(one.random).not.toBe(two.random);
    for (const { seconds } of [one, two]) {
      expect(seconds).toBeGreaterThan(asked - 2);
      expect(seconds).toBeLessThan(answered + 2);
    }
    expect([one.note, two.note]).toEqual(["first", "as built"]);
    const third = await restore("third");
    expect((await fetchState(third)).note).toBe("as built");
    expect(on.log.lines.filter((line) => line.includes("took no time"))).toEqual([]);
  });

  test("shares the snapshot's memory file with all others, copy-on-write", async () => {
    const sandboxes = [await restore("a"), await restore("b")];
    const mapped = sandboxes.map(({ pid }) => {
      const maps = readFileSync(`/proc/${pid ?? 0}/maps`, "utf8").split("\n");
      const memory = maps.filter((line) => /\/memory\.(base|pack-\w+)$/.test(line));
      return memory
        .map((line) => line.split(/\s+/))
        .map(([, mode, , , inode]) => ({ mode, inode }));
    });
    expect(mapped[0]).toEqual(mapped[1]);
    expect(mapped[0]?.length).toBeGreaterThan(0);
    for (const { mode } of mapped.flat()) expect(mode).toMatch(/p$/);
    const used = await on.driver.usage();
    expect(used).toMatchObject({ sandboxes: 2, processes: 2 });
    expect(used.memoryBytes).toBeGreaterThan(0);
    expect(await on.driver.verifySnapshot(on.template)).toBeUndefined();
  });

  test("leaves no process or port after a stop", async () => {
    const sandbox = await restore("stopped");
    await on.driver.remove("stopped");
    expect(await processes()).toEqual([]);
    await expect(fetchGuest(sandbox, "/", { timeoutMs: 0 })).rejects.toThrow("no answer");
  });

  test("is refused, and leaves nothing, if the snapshot is damaged", async () => {
    const damaged = templateDir("damaged");
    execFileSync("cp", ["-a", "--sparse=always", templateDir("tpl"), damaged]);
    const broken = { ...on.template, dir: damaged };
    expect(await on.driver.verifySnapshot(broken)).toBeUndefined();
    truncateSync(join(damaged, "state"), 2_000);
    expect(await on.driver.verifySnapshot(broken)).toBeTypeOf("string");
    await expect(restore("broken", broken)).rejects.toMatchObject({ code: "restore_failed" });
    expect(await processes()).toEqual([]);
    expect(existsSync(sandboxDir("broken"))).toBe(false);
    await on.driver.removeSnapshot(broken);
  });
});

describe("the pool", () => {
  test("provides waiting processes, and replaces them", async () => {
    await on.driver.warm(on.template, guest, 2);
    const waiting = await processes();
    expect(waiting).toHaveLength(2);
    const sandbox = await restore("pooled");
    expect(waiting).toContain(sandbox.pid);
    expect((await fetchState(sandbox, "pooled")).note).toBe("pooled");
    await expect.poll(() => on.driver.usage()).toMatchObject({ sandboxes: 1, processes: 3 });
    expect(await processes()).toHaveLength(3);
    expect(await on.driver.reap()).toEqual([]);
    const other = await restore("other-ports", on.template, { ...guest, exposedPorts: [80, 8080] });
    expect(Object.keys(other.ports)).toEqual(["80", "8080"]);
    await on.driver.warm(on.template, guest, 0);
    const left = await processes();
    expect(left.sort()).toEqual([sandbox.pid, other.pid].sort());
  });

  /** Runs a script, whose first line of output is the shell's process id. */
  async function runScript(sandboxId: string, script = "") {
    const command = {
      argv: ["/bin/sh", "-c", `echo $$; ${script}`],
      env: [],
      user: "",
      workingDir: "/",
    };
    const output = (await (await on.driver.guest(sandboxId)).start(command)).output();
    let text = "";
    for (let next = await output.next(); next.done !== true; next = await output.next()) {
      text += Buffer.from(next.value.bytes).toString();
    }
    const [pid, ...lines] = text.trimEnd().split("\n");
    return { pid: Number(pid), lines };
  }

  test("gives a guest that has run ahead its own names, time and randomness", async () => {
    await on.driver.warm(on.template, guest, 2);
    const waiting = await processes();
    const readAll = async (sandboxId: string) => {
      const sandbox = await restore(sandboxId);
      const asked = Date.now() / 1_000;
      const script = "cat /etc/hostname /etc/machine-id";
      const { pid, lines } = await runScript(sandboxId, script);
      const { seconds, random } = await fetchState(sandbox);
      expect(seconds).toBeGreaterThan(asked - 2);
      const [name, machineId] = lines;
      const isPooled = waiting.includes(sandbox.pid ?? 0);
      return { isPooled, pid, name, machineId, random };
    };
    const [one, two] = [await readAll("one"), await readAll("two")];
    await on.driver.warm(on.template, guest, 0);
    const cold = await readAll("cold");
    expect([one, two, cold]).toMatchObject([
      { isPooled: true, name: "one" },
      { isPooled: true, name: "two" },
      { isPooled: false, name: "cold" },
    ]);
    expect(one.pid).toBeGreaterThan(cold.pid);
    expect(one.machineId).not.toBe(two.machineId);
    expect(one.random).not.toBe(two.random);
  });

  test("does not run the guest of a user's snapshot ahead", async () => {
    await restore("source");
    const snapshot = await on.take("source", "snap");
    await restore("cold", snapshot);
    await on.driver.warm(snapshot, guest, 1);
    const waiting = await processes();
    expect(waiting).toContain((await restore("pooled", snapshot)).pid);
    expect(await runScript("pooled")).toEqual(await runScript("cold"));
  });

  test("protects processes that are starting from the search for leftovers", async () => {
    let isWarm = false;
    const warming = on.driver.warm(on.template, guest, 2).finally(() => (isWarm = true));
    const reaped: number[] = [];
    while (!isWarm) reaped.push(...(await on.driver.reap()));
    await warming;
    expect(reaped).toEqual([]);
    expect(await processes()).toHaveLength(2);
    await on.driver.warm(on.template, guest, 0);
  });

  test("ends the processes of a snapshot that is replaced", async () => {
    const { template: snapshot } = on;
    const to = { snapshot, templateId: "tpl-copy", dir: `${snapshot.dir}-copy` };
    const copy = await on.driver.copySnapshot(to);
    await on.driver.warm(copy, guest, 1);
    expect(await processes()).toHaveLength(1);
    await on.driver.copySnapshot(to);
    expect(await processes()).toEqual([]);
    await on.driver.removeSnapshot(copy);
    await on.driver.warm(copy, guest, 0);
  });

  test("replaces a process that has died while it waited", async () => {
    await on.driver.warm(on.template, guest, 1);
    const [waiting] = await processes();
    process.kill(waiting!, "SIGKILL");
    await expect.poll(processes).toEqual([]);
    const sandbox = await restore("instead");
    expect((await fetchState(sandbox)).note).toBe("as built");
    await on.driver.warm(on.template, guest, 0);
  });
});
