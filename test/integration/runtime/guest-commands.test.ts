/** Processes and files of real guests. */
import { createHash, randomBytes } from "node:crypto";
import { describe, expect, test } from "vitest";
import type { GuestAccess, GuestCommand, GuestProcess } from "../../../src/domain/index.ts";
import { shareGuests } from "./guests.ts";

const on = shareGuests("scripted");

const command = (script: string, more: Partial<GuestCommand> = {}): GuestCommand => ({
  argv: ["/bin/sh", "-c", script],
  env: [],
  user: "",
  workingDir: "/",
  ...more,
});
async function read(process: GuestProcess) {
  let text = "";
  const output = process.output();
  for (;;) {
    const next = await output.next();
    if (next.done === true) return { text, ...next.value };
    text += Buffer.from(next.value.bytes).toString("latin1");
  }
}
const run = async (guest: GuestAccess, script: string, more: Partial<GuestCommand> = {}) =>
  read(await guest.start(command(script, more)));

describe("a command in a sandbox", () => {
  test("sees the sandbox's own name, its processes and its folder", async () => {
    await on.restore("named");
    const guest = await on.driver.guest("named");
    const found = await run(guest, 'hostname; echo $$; pwd; echo "$A"; exit 3', {
      env: ["A=b c"],
      workingDir: "/srv",
    });
    expect(found).toMatchObject({ code: 3, signal: 0 });
    const [host, pid, folder, value] = found.text.split("\n");
    expect([host, folder, value]).toEqual(["named", "/srv", "b c"]);
    expect(Number(pid)).toBeGreaterThan(1);
    expect(Number(pid)).toBeLessThan(100);
    const names = await run(guest, "/bin/busybox cat /etc/hosts /etc/hostname /etc/machine-id");
    expect(names.text).toMatch(/10\.0\.2\.15\tnamed sandbox\nnamed\n[0-9a-f]{32}\n$/);
    await expect(guest.start(command("", { argv: ["none"] }))).rejects.toMatchObject({
      code: "command_not_found",
    });
    const startMissing = (workingDir: string) =>
      guest.start(command("", { argv: ["/bin/none"], workingDir }));
    await expect(startMissing("/")).rejects.toMatchObject({ code: "command_not_found" });
    await expect(startMissing("/none")).rejects.toThrow("folder /none: no such file");
  });

  test("sends a line of its terminal together with the line's end, and a prompt without", async () => {
    await on.restore("lines");
    const script =
      '/bin/busybox stty -echo; echo; while read word; do echo "$word"; done; printf "> "; read end';
    const guest = await on.driver.guest("lines");
    const shell = await guest.start(command(script, { terminal: { columns: 80, rows: 24 } }));
    const output = shell.output();
    await output.next();
    const ask = async (input: string) => {
      await shell.write(Buffer.from(input));
      const next = await output.next();
      return next.done === true ? undefined : Buffer.from(next.value.bytes).toString();
    };
    for (let line = 0; line < 200; line++) expect(await ask("hello\n")).toBe("hello\r\n");
    expect(await ask("\x04")).toBe("> ");
  });

  test("continues when the daemon is restarted", async () => {
    await on.restore("busy");
    const guest = await on.driver.guest("busy");
    const slow = await guest.start(command("sleep 1000"));
    await on.driver.close({ keepSandboxes: true });
    await on.openAgain();
    const [found, ...others] = await (await on.driver.guest("busy")).processes();
    expect(others).toEqual([]);
    expect([found!.pid, found!.command]).toEqual([slow.pid, ["/bin/sh", "-c", "sleep 1000"]]);
    found!.signal(15);
    expect(await read(found!)).toMatchObject({ signal: 15 });
  });

  test("goes on while a snapshot is taken, also in a copy", async () => {
    await on.restore("counting");
    const guest = await on.driver.guest("counting");
    const script = "i=0; while [ $i -lt 3000 ]; do i=$((i+1)); echo $i; done";
    const counting = run(guest, script);
    const snapshot = await on.take("counting", "snap-counting");
    const expected = Array.from({ length: 3_000 }, (_, n) => `${n + 1}\n`).join("");
    expect((await counting).text).toBe(expected);
    await on.restore("copy", snapshot);
    expect((await run(await on.driver.guest("copy"), "hostname")).text).toBe("copy\n");
  });
});

test("a command's stream ends when the sandbox is rolled back, and others can be run", async () => {
  await on.restore("back");
  const guest = await on.driver.guest("back");
  const endless = await guest.start(command("while :; do echo more; done"));
  const output = endless.output();
  await output.next();
  await on.driver.rollback({ sandboxId: "back", snapshot: on.template, guest: on.guest });
  const readAll = async () => {
    while ((await output.next()).done !== true);
  };
  await expect(readAll()).rejects.toMatchObject({
    code: "sandbox_unavailable",
    message: expect.stringContaining("because the sandbox was rolled back"),
  });
  const after = await run(await on.driver.guest("back"), "hostname");
  expect(after).toMatchObject({ text: "back\n", code: 0 });
});

async function* parts(bytes: Buffer): AsyncGenerator<Uint8Array, void> {
  for (let at = 0; at < bytes.length; at += 100_000) yield bytes.subarray(at, at + 100_000);
  await Promise.resolve();
}
async function join(content: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for await (const part of content) all.push(part);
  return Buffer.concat(all);
}

describe("files of a sandbox", () => {
  test("stay below the root of an upload, whatever links the guest has there", async () => {
    await on.restore("rooted");
    const guest = await on.driver.guest("rooted");
    await guest.write("/source/file", parts(Buffer.from("new")), { user: "" });
    for (const path of ["/outside", "/volume/outside"])
      await guest.folders.make(path, { user: "" });
    await run(guest, "/bin/busybox ln -s /outside /volume/link");
    await guest.unpack("/link", parts(await join(await guest.pack("/source"))), {
      root: "/volume",
    });
    expect(await guest.folders.list("/outside")).toEqual([]);
    expect(String(await join(await guest.read("/volume/outside/source/file")))).toBe("new");
    await on.driver.remove("rooted");
  });

  test("are written and read with the same bytes, also as an archive", async () => {
    await on.restore("files");
    const guest = await on.driver.guest("files");
    const bytes = randomBytes(5_000_000);
    await guest.write("/srv/new folder/data", parts(bytes), { user: "" });
    const content = await guest.read("/srv/new folder/data");
    expect((await join(content)).equals(bytes)).toBe(true);
    const archive = await join(await guest.pack("/srv/new folder"));
    await guest.unpack("/tmp", parts(archive));
    const sum = await run(guest, "/bin/busybox sha256sum '/tmp/new folder/data'");
    expect(sum.text).toContain(createHash("sha256").update(bytes).digest("hex"));
    const { folders } = guest;
    expect(await folders.make("/srv/a/b", { user: "" })).toBe(true);
    expect(await folders.make("/srv/a/b", { user: "" })).toBe(false);
    await folders.move("/srv/new folder/data", "/srv/a/b/ü");
    const found = await folders.list("/srv/a", { depth: 2 });
    expect(found).toMatchObject([
      { path: "/srv/a/b", type: "folder" },
      { path: "/srv/a/b/ü", type: "file", sizeBytes: bytes.length },
    ]);
    await folders.remove("/srv/a");
    await folders.remove("/srv/a");
    await expect(folders.list("/srv/a")).rejects.toMatchObject({ code: "file_not_found" });
    await expect(guest.read("/none")).rejects.toMatchObject({ code: "file_not_found" });
    await expect(guest.pack("/none")).rejects.toMatchObject({ code: "file_not_found" });
  });
});

test("a rollback keeps the log of the abandoned attempt, and repeats no line", async () => {
  const sandboxId = "attempts";
  await on.restore(sandboxId);
  const readLog = async () => Buffer.from((await on.driver.commandLog(sandboxId)).bytes).toString();
  const say = async (word: string) => {
    await run(await on.driver.guest(sandboxId), `echo ${word} > /proc/1/fd/1`);
    await expect.poll(readLog).toContain(word);
  };
  await say("before");
  const snapshot = await on.take(sandboxId, "snap-attempts");
  for (const word of ["first", "second"]) {
    await say(word);
    await on.driver.rollback({ sandboxId, snapshot, guest: on.guest });
  }
  await say("third");
  await on.driver.close({ keepSandboxes: true });
  await on.openAgain();
  await say("fourth");
  const notice = "\ntemplatecenter: the sandbox was rolled back to snap-attempts\n";
  expect(await readLog()).toBe(`before\nfirst\n${notice}second\n${notice}third\nfourth\n`);
  await on.driver.remove(sandboxId);
});

test("the log of the command is kept, also after the sandbox's end", async () => {
  await on.restore("logged");
  const guest = await on.driver.guest("logged");
  await run(guest, "echo said > /proc/1/fd/1; echo 'echo the end' > /srv/end");
  await expect.poll(() => on.processes()).toEqual([]);
  const { bytes } = await on.driver.commandLog("logged");
  expect(Buffer.from(bytes).toString()).toBe("said\nthe end\n");
});
