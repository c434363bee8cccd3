/** The library under more simultaneous calls than a node admits. */
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { Client, type Sandbox } from "../../src/client/library/index.ts";
import { daemon, useCliNode } from "./setup/cli-node.ts";

let sandbox: Sandbox;

useCliNode();
beforeAll(async () => {
  sandbox = await new Client({ dataDir: daemon.dataDir }).run("web", { memory: "512Mi" });
});

const listNumbers = (length: number) => Array.from({ length }, (_, index) => String(index));

test("500 simultaneous writes all arrive", async () => {
  const names = listNumbers(500);
  await Promise.all(names.map((name) => sandbox.files.write(`/many/${name}`, `${name},`)));
  const { stdout } = await sandbox.exec(["cat", ...names], { cwd: "/many" });
  expect(stdout).toBe(`${names.join()},`);
});

test("simultaneous uploads and writes of Blobs all arrive", async () => {
  const send = (name: string, index: number): Promise<unknown> =>
    index % 2 === 0
      ? sandbox.files.upload(import.meta.filename, `/streams/${name}`)
      : sandbox.files.write(`/streams/${name}`, new Blob([name]));
  await Promise.all(listNumbers(500).map(send));
  expect(
    (await sandbox.files.list("/streams")).filter(({ size_bytes }) => size_bytes > 0),
  ).toHaveLength(500);
});

test("400 simultaneous commands all get their input, without a warning", async () => {
  const warn = vi.spyOn(process, "emitWarning");
  onTestFinished(() => warn.mockRestore());
  const inputs = listNumbers(400);
  const { signal } = new AbortController();
  const results = await Promise.all(
    inputs.map((input) => sandbox.exec(["cat"], { input, signal })),
  );
  expect(results.map(({ stdout }) => stdout)).toEqual(inputs);
  expect(warn).not.toHaveBeenCalled();
});
