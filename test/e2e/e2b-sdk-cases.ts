/** Tests of E2B's SDK that hold both by a node's address and by its domain. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Row } from "../support/daemon.ts";
import { create, getPort, sdk, template, type Mode } from "./setup/e2b-pair.ts";

export function declareSdkTests(mode: Mode): void {
  const other = mode === "address" ? "domain" : "address";

  it("Sandbox.create gives a sandbox with the requested settings", async () => {
    const found = (await sdk(
      mode,
      `const one = await Sandbox.create("web:default", {
        timeoutMs: 120_000, metadata: { app: "sdk" }, envs: { ONE: "1" },
        lifecycle: { onTimeout: "pause", autoResume: true },
        network: { denyOut: ["10.9.0.0/16"] }, idempotencyKey: "key-${mode}",
      });
      const same = await Sandbox.create("web:default", {
        timeoutMs: 120_000, metadata: { app: "sdk" }, envs: { ONE: "1" },
        lifecycle: { onTimeout: "pause", autoResume: true },
        network: { denyOut: ["10.9.0.0/16"] }, idempotencyKey: "key-${mode}",
      });
      const info = await one.getInfo();
      const result = {
        info, left: info.endAt - Date.now(), running: await one.isRunning(),
        host: one.getHost(3000), isSame: same.sandboxId === one.sandboxId,
      };
      return { ...result, killed: await one.kill(), again: await one.kill() };`,
    )) as Row;
    expect(found).toMatchObject({
      info: {
        templateId: template,
        name: "web",
        metadata: { app: "sdk" },
        state: "running",
        lifecycle: { onTimeout: "pause", autoResume: true },
        network: { denyOut: ["10.9.0.0/16"], allowPublicTraffic: true },
      },
      running: true,
      isSame: true,
      killed: true,
      again: false,
    });
    const id = (found["info"] as Row)["sandboxId"];
    expect(found["host"]).toBe(`3000-${String(id)}.sandbox.localhost:${getPort(mode)}`);
    expect(found["left"]).toBeGreaterThan(60_000);
  });

  describe("on a sandbox of the other node", () => {
    let id: string;
    beforeAll(async () => {
      id = await create(other);
    });
    afterAll(() => sdk(mode, `return Sandbox.kill("${id}")`));

    it("getInfo, setTimeout and connect", async () => {
      const found = (await sdk(
        mode,
        `const left = async () => (await Sandbox.getInfo("${id}")).endAt - Date.now();
        await Sandbox.setTimeout("${id}", 100_000);
        const first = await left();
        const one = await Sandbox.connect("${id}", { timeoutMs: 5_000 });
        const kept = await left();
        await one.setTimeout(900_000);
        return { first, kept, last: await left(), running: await one.isRunning() };`,
      )) as Record<string, number>;
      expect(found).toMatchObject({ running: true });
      expect(found["first"]).toBeLessThan(100_001);
      expect(found["kept"]).toBeGreaterThan(50_000);
      expect(found["last"]).toBeGreaterThan(800_000);
    });

    it("pause, the state while it is paused, and resume by connect", async () => {
      const found = await sdk(
        mode,
        `const paused = await Sandbox.pause("${id}");
        const again = await Sandbox.pause("${id}");
        const { state } = await Sandbox.getInfo("${id}");
        const listed = await Sandbox.list({ query: { state: ["paused"] } }).nextItems();
        const one = await Sandbox.connect("${id}", { timeoutMs: 600_000 });
        return [paused, again, state, listed.map((one) => one.sandboxId), await one.isRunning()];`,
      );
      expect(found).toEqual([true, false, "paused", [id], true]);
    });

    it("fork", async () => {
      const found = await sdk(
        mode,
        `const one = await Sandbox.connect("${id}", { timeoutMs: 600_000 });
        const copies = await one.fork({ count: 2, timeoutMs: 60_000 });
        const running = await Promise.all(copies.map((copy) => copy.isRunning()));
        const gone = await Promise.all(copies.map((copy) => copy.kill()));
        return [new Set([id, ...copies.map((copy) => copy.sandboxId)]).size, running, gone];`.replace(
          "[id,",
          `["${id}",`,
        ),
      );
      expect(found).toEqual([3, [true, true], [true, true]]);
    });

    it("createSnapshot, listSnapshots, a sandbox from the snapshot, and deleteSnapshot", async () => {
      const found = await sdk(
        mode,
        `const { snapshotId, names } = await Sandbox.createSnapshot("${id}", { name: "at-${mode}" });
        const listed = await Sandbox.listSnapshots({ sandboxId: "${id}" }).nextItems();
        const one = await Sandbox.create(snapshotId, { timeoutMs: 60_000 });
        const running = await one.isRunning();
        await one.kill();
        const gone = [await Sandbox.deleteSnapshot(snapshotId), await Sandbox.deleteSnapshot(snapshotId)];
        return [snapshotId, names, listed, running, gone];`,
      );
      const name = `at-${mode}:default`;
      const listed = [{ snapshotId: name, names: [name] }];
      expect(found).toEqual([name, [name], listed, true, [true, false]]);
    });

    it("getMetrics and updateNetwork", async () => {
      const found = await sdk(
        mode,
        `const [first] = await Sandbox.getMetrics("${id}");
        const one = await Sandbox.connect("${id}");
        await one.updateNetwork({ denyOut: ["10.0.2.2"], allowInternetAccess: false });
        const { network, allowInternetAccess } = await one.getInfo();
        await one.updateNetwork({});
        return [first.memTotal > 9e7, first.cpuCount, network.denyOut, allowInternetAccess];`,
      );
      expect(found).toEqual([true, 1, ["10.0.2.2"], false]);
    });

    it("commands, files and their signed URLs", async () => {
      const found = await sdk(
        mode,
        `const one = await Sandbox.connect("${id}");
        await one.files.write("/tmp/note", "written");
        const { stdout } = await one.commands.run("cat /tmp/note");
        const url = await one.downloadUrl("/tmp/note", { useSignatureExpiration: 60 });
        return [stdout, await (await fetch(url)).text()];`,
      );
      expect(found).toEqual(["written", "written"]);
    });

    it("a port by its host name", async () => {
      const found = await sdk(
        mode,
        `const dns = (await import("node:dns")).default;
        const { lookup } = dns;
        dns.lookup = (name, options, done) => name.endsWith(".localhost")
          ? options.all ? done(null, [{ address: "127.0.0.1", family: 4 }]) : done(null, "127.0.0.1", 4)
          : lookup(name, options, done);
        const one = await Sandbox.connect("${id}");
        const scheme = "${mode}" === "domain" ? "https" : "http";
        return (await fetch(scheme + "://" + one.getHost(8080) + "/health")).text();`,
      );
      expect(found).toBe("ok\n");
    });
  });

  it("errors have the classes that programs catch", async () => {
    const found = await sdk(
      mode,
      `const name = (work) => work.then(() => "none", (error) => error.constructor.name + ": " + error.message);
      return [
        await name(Sandbox.connect("sb-none")),
        await name(Sandbox.getInfo("sb-none")),
        await name(Sandbox.create("web", { mcp: { exa: { apiKey: "x" } } })),
        await name(Sandbox.create("nothing")),
        await sdk.Template.exists("web"), await sdk.Template.exists("nothing"),
      ];`,
    );
    expect(found).toEqual([
      expect.stringMatching(/^SandboxNotFoundError/),
      expect.stringMatching(/^SandboxNotFoundError/),
      expect.stringMatching(/^SandboxError: 400: .*mcp/),
      expect.stringMatching(/^SandboxError: 404: .*nothing/),
      ...[true, false],
    ]);
  });
}
