/** A confined QEMU gets files through its second control channel. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { endProcess } from "../../../src/daemon/host/process-id.ts";
import { VM_FDS, VM_FILES } from "../../../src/daemon/runtime/qemu/command.ts";
import { passFile } from "../../../src/daemon/runtime/qemu/pass-file.ts";
import { Qmp } from "../../../src/daemon/runtime/qemu/qmp.ts";
import { spawnVm } from "../../../src/daemon/runtime/qemu/vm-process.ts";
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
  return { dir, qmp, file };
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
