/** E2B's SDK at a sandbox's limits: many commands at once, and a full disk. */
import { describe, expect, it } from "vitest";
import { request, useSdkSandbox } from "./setup/sdk-sandbox.ts";

useSdkSandbox();

describe("commands.run", () => {
  it("runs fifty at once, beside one whose output is read slowly", async () => {
    const found = await request(`
      const { commands } = sandbox;
      let release;
      const gate = new Promise((resolve) => (release = resolve));
      const script = "while head -c 1000000 /dev/zero; do echo >> /tmp/passed; done";
      await sandbox.files.write("/tmp/passed", "");
      const slow = await commands.run(script, { background: true, onStdout: () => gate });
      const all = Array.from({ length: 50 }, (_, n) => commands.run("echo " + n));
      const texts = (await Promise.all(all)).map(({ stdout }) => stdout.trim());
      const passed = async () => Number((await commands.run("busybox wc -l < /tmp/passed")).stdout);
      const changes = async (from) => {
        for (let left = 20; left > 0; left--) if ((await passed()) !== from) return true;
        return false;
      };
      let now = await passed();
      while (await changes(now)) now = await passed();
      release();
      const goesOn = await changes(now);
      return [texts.every((text, n) => text === String(n)), now < 100, goesOn, await slow.kill()];`);
    expect(found).toEqual([true, true, true, true]);
  });
});

describe("files", () => {
  it("tells when the disk is full", async () => {
    const found = await request(`
      const { files, commands } = sandbox;
      await commands.run("busybox dd if=/dev/zero of=/fill bs=1M; true");
      const full = await files.write("/more", new Blob([new Uint8Array(4_000_000)])).catch((e) => e);
      await commands.run("busybox rm /fill");
      return [full.name, await files.exists("/more"), (await files.write("/more", "fits")).path];`);
    expect(found).toEqual(["NotEnoughSpaceError", false, "/more"]);
  });
});
