/** The launcher's list has every system call that this host's QEMU makes. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openNetworkLab } from "../../support/network-lab.ts";

const countFilters = (pid: number) =>
  Number(/^Seccomp_filters:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]);

test("a guest boots, is saved and restored, downloads by name and serves, with no refused call", async () => {
  const lab = await openNetworkLab();
  onTestFinished(() => lab.close());
  await lab.boot("tpl", {});
  await lab.start("first", {});
  await lab.snapshot("first", "saved");
  await lab.start("second", { allow_internet_access: false, allow_out: ["example.org"] }, "saved");
  for (const id of ["first", "second"]) {
    const download =
      "busybox wget -qO /tmp/page http://example.org/ && busybox sync && cat /tmp/page";
    expect(await lab.run(id, download)).toEqual({ code: 0, text: "203.0.113.9\n" });
    expect(await lab.ask(id)).toBe("as built\n");
  }
  for (const folder of ["templates/tpl", "sandboxes/first", "sandboxes/second"]) {
    expect(readFileSync(join(lab.dir, folder, "qemu.log"), "utf8")).not.toContain("seccomp");
  }
  // The launcher's filter, and the preloaded library's filter for execve.
  const record = readFileSync(join(lab.dir, "sandboxes/first/vm.json"), "utf8");
  const vm = JSON.parse(record) as { process: { pid: number } };
  expect(countFilters(vm.process.pid) - countFilters(process.pid)).toBe(2);
});
