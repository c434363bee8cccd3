/** What a run of the tests prints, and the folders that its files share. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { beforeAll, describe, expect, it } from "vitest";
import { sharedFolder } from "../support/shared.ts";

describe("a run in which a test and a hook fail", () => {
  let results: unknown;
  let logs: string[];

  beforeAll(async () => {
    const file = join(process.env["TEST_SHARED_DIR"]!, "fixture-results.json");
    const args = ["node_modules/vitest/vitest.mjs", "run"];
    args.push("--config", "test/harness/fixtures/vitest.config.ts");
    const run = await execa(process.execPath, args, {
      cwd: join(import.meta.dirname, "../.."),
      env: { TEST_RESULTS: file, NO_COLOR: "1" },
      reject: false,
    });
    expect(run.exitCode, run.stderr).toBe(1);
    results = JSON.parse(await readFile(file, "utf8"));
    logs = run.stderr.split("--- log of the daemon in ").slice(1);
  });

  it("prints the end of the daemon's log after each failure, and not after a success", () => {
    expect(logs).toHaveLength(2);
    expect(logs[0]).toContain("/v1/jobs/line-of-the-test");
    expect(logs[1]).toContain("/v1/jobs/line-of-the-hook");
    expect(logs.join()).not.toContain("early-line");
  });

  it("counts the failed hook as well as the failed test", () => {
    const name = "test/harness/fixtures/failing.fixture.ts";
    expect(results).toEqual([{ name, seconds: expect.any(Number), passed: 1, failed: 2 }]);
  });
});

describe("a shared folder", () => {
  it("is made once for concurrent callers, and again after a failure", async () => {
    const failing = sharedFolder("example", () => Promise.reject(new Error("broken")));
    await expect(failing).rejects.toThrow("broken");
    let calls = 0;
    const make = (dir: string) => writeFile(join(dir, "call"), String(++calls));
    const folders = await Promise.all([1, 2, 3].map(() => sharedFolder("example", make)));
    const texts = await Promise.all(folders.map((dir) => readFile(join(dir, "call"), "utf8")));
    expect([calls, texts]).toEqual([1, ["1", "1", "1"]]);
  });
});
