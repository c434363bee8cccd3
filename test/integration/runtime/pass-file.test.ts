/** A confined QEMU gets files and connections through its second control channel. */
import { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { endProcess } from "../../../src/system/processes/process-id.ts";
import { VM_FDS, VM_FILES } from "../../../src/runtime/qemu/command.ts";
import { passConnection, passFile } from "../../../src/runtime/qemu/process/pass-file.ts";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import { spawnVm } from "../../../src/runtime/qemu/process/vm-process.ts";
import { realClock } from "../../support/real-clock.ts";

const QEMU = process.arch === "arm64" ? "qemu-system-aarch64" : "qemu-system-x86_64";

async function startQemu() {
  const root = mkdtempSync(join(tmpdir(), "tc-pass-file-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  // Longer than the path of a socket may be.
  const dir = join(root, "x".repeat(120));
  mkdirSync(dir);
  const args = [
    ...["-nodefaults", "-no-user-config", "-display", "none", "-M", "none"],
    ...["-chardev", `socket,id=qmp,fd=${VM_FDS.qmp}`, "-qmp", "chardev:qmp"],
    ...["-chardev", `socket,id=next,fd=${VM_FDS.qmpListener},server=on,wait=off`],
    ...["-qmp", "chardev:next"],
  ];
  const access = { listen: [VM_FILES.qmp] };
  const vm = await spawnVm({ command: [QEMU, args], cwd: dir, access });
  onTestFinished(() => endProcess(vm.id, realClock));
  const qmp = new Qmp(vm.qmp, realClock);
  await qmp.execute("qmp_capabilities");
  const file = join(root, "image");
  writeFileSync(file, Buffer.alloc(4_096));
  return { root, dir, qmp, file, vm };
}

test("QEMU keeps passed files when the channel has closed, which is then free again", async () => {
  const { dir, qmp, file } = await startQemu();
  const paths = [await passFile(dir, file, realClock), await passFile(dir, file, realClock)];
  // QEMU accepts this connection only after it has cleaned up after the last one.
  (await Qmp.open(join(dir, VM_FILES.qmp), realClock)).close();
  for (const [at, filename] of paths.entries()) {
    const node = { driver: "file", "node-name": `file${at}`, "read-only": true, filename };
    await qmp.execute("blockdev-add", node);
  }
  const node = { image: { "virtual-size": 4_096 } };
  expect(await qmp.execute("query-named-block-nodes")).toMatchObject([node, node]);
});

test("a missing file or socket fails with its name", async () => {
  const { dir, file } = await startQemu();
  await expect(passFile(dir, `${file}-2`, realClock)).rejects.toThrow(`${file}-2: no such file`);
  rmSync(join(dir, VM_FILES.qmp));
  await expect(passFile(dir, file, realClock)).rejects.toThrow("control channel was closed");
  expect(readFileSync(join(dir, VM_FILES.log), "utf8")).toContain("launcher: qmp.sock: No such");
});

describe.each(["own", "adopted"])("a connection for an %s VM", (kind) => {
  async function start() {
    const { root, dir, vm, qmp: first } = await startQemu();
    const qmp = kind === "own" ? first : await Qmp.open(join(dir, VM_FILES.qmp), realClock);
    const server = createServer().listen(join(root, "peer.sock"));
    onTestFinished(() => void server.close());
    await once(server, "listening");
    const pass = (socket: string, use: (second: Qmp) => Promise<unknown>) =>
      passConnection(qmp, { dir, socket, fdname: "peer" }, realClock, use);
    return { vm, qmp, server, pass };
  }

  test("arrives without a fork of the daemon, and costs the VM no command or event", async () => {
    const { qmp, server, pass } = await start();
    const forks = vi.spyOn(ChildProcess.prototype as unknown as { spawn(): void }, "spawn");
    onTestFinished(() => forks.mockRestore());
    const accepted = once(server, "connection");
    const events: string[] = [];
    qmp.onEvent(({ event }) => void events.push(event));
    const commands = [qmp.execute("query-name")];
    await pass("../peer.sock", async (second) => {
      commands.push(qmp.execute("query-name"));
      await second.execute("netdev_add", { type: "socket", id: "peer", fd: "peer" });
      await second.execute("stop");
    });
    await Promise.all([accepted, ...commands, qmp.execute("cont")]);
    expect(await qmp.monitor("info network")).toContain("peer:");
    expect(events).toEqual(["STOP", "RESUME"]);
    expect(forks).not.toHaveBeenCalled();
  });

  test("that fails leaves the VM under control, and the VM's end is noticed", async () => {
    const { vm, qmp, pass } = await start();
    await expect(pass("missing.sock", () => Promise.resolve())).rejects.toThrow("was closed");
    expect(await qmp.execute("query-status")).toMatchObject({ running: true });
    await pass("../peer.sock", () => endProcess(vm.id, realClock));
    await expect.poll(() => qmp.closed.aborted).toBe(true);
  });
});
