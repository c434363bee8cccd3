/** The library against a real daemon that is overloaded, or restarts. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Client } from "../../src/client/library/index.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { freePort } from "../support/registry.ts";

let daemon: TestDaemon;
beforeAll(async () => {
  ({ daemon } = await startWebDaemon(["--listen", `127.0.0.1:${await freePort()}`]));
});
afterAll(() => daemon.remove());

const numbers = (length: number) => Array.from({ length }, (_, index) => String(index));

describe.each([
  ["the socket", () => new Client({ dataDir: daemon.dataDir })],
  ["TCP", () => new Client({ server: daemon.url })],
])("over %s", (_, connect) => {
  test("500 writes and 400 commands at once all succeed, without a warning", async () => {
    const warnings: Error[] = [];
    const note = (warning: Error) => warnings.push(warning);
    process.on("warning", note);
    onTestFinished(() => void process.off("warning", note));
    const sandbox = await connect().run("web", { memory: "512Mi" });
    const { signal } = new AbortController();
    await Promise.all(
      numbers(500).map((name) => sandbox.files.write(`/${name}`, name, { signal })),
    );
    const results = await Promise.all(
      numbers(400).map((name) =>
        sandbox.exec(["cat", `/${name}`, "-"], { input: `+${name}`, signal }),
      ),
    );
    expect(results.map(({ stdout }) => stdout)).toEqual(
      numbers(400).map((name) => `${name}+${name}`),
    );
    const all = await sandbox.exec(["cat", ...numbers(500)], { cwd: "/" });
    expect(all.stdout).toBe(numbers(500).join(""));
    expect(warnings).toEqual([]);
    expect(daemon.output).not.toContain("MaxListeners");
    await sandbox.delete();
  });

  test("calls wait for a restart, except for a client's first call", async () => {
    const client = connect();
    const [kept, deleted] = await Promise.all([client.run("web"), client.run("web")]);
    await daemon.stop();
    const calls = Promise.all([
      kept.files.write("/note", "kept"),
      kept.exec("true"),
      deleted.delete(),
    ]);
    await expect(connect().getSandbox(kept.id)).rejects.toMatchObject({
      code: "daemon_unreachable",
    });
    await Promise.all([calls, daemon.start()]);
    expect((await kept.exec("cat /note")).stdout).toBe("kept");
    expect(await daemon.items("/v1/sandboxes")).toMatchObject([{ sandbox_id: kept.id }]);
    await kept.delete();
  });
});

test("simultaneous uploads and writes of Blobs all arrive", async () => {
  const sandbox = await new Client({ dataDir: daemon.dataDir }).run("web", { memory: "512Mi" });
  onTestFinished(() => sandbox.delete());
  const send = (name: string, index: number): Promise<unknown> =>
    index % 2 === 0
      ? sandbox.files.upload(import.meta.filename, `/streams/${name}`)
      : sandbox.files.write(`/streams/${name}`, new Blob([name]));
  await Promise.all(numbers(500).map(send));
  expect(
    (await sandbox.files.list("/streams")).filter(({ size_bytes }) => size_bytes > 0),
  ).toHaveLength(500);
});
