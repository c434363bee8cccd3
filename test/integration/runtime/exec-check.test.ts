/** Conformance of exec drivers, and the command that checks it. */
import { closeSync, openSync, readSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { describe, expect, test } from "vitest";
import { runCli } from "../../../src/cli/run.ts";
import { registerRuntime } from "../../../src/cli/host/runtime.ts";
import { realClock } from "../../../src/system/clock.ts";
import { writeGuestRootfs } from "../../../src/runtime/exec/check/guest-rootfs.ts";
import { CHECKS } from "../../../src/runtime/exec/check/run.ts";
import { CAPABILITIES } from "../../../src/runtime/exec/contract.ts";
import { faultyDriver, referenceDriver } from "../../support/exec-driver.ts";
import { FAULTS } from "../../support/exec-faulty.mjs";
import { checkFolder, expectNoticed, faults, results } from "./exec-rules.ts";
import { createPrinter } from "../../../src/client/api/plain-text.ts";

const work = checkFolder();

test("undeclared capabilities are not checked", async () => {
  const optional = CHECKS.filter(({ needs }) => needs !== undefined).map(({ id }) => id);
  const found = await results(work, await referenceDriver(work, CAPABILITIES), optional);
  expect(new Set(found.map(({ result }) => result))).toEqual(new Set(["not offered"]));
  expect(found).toHaveLength(optional.length);
});

describe("each rule", () => {
  test("detects an executable that breaks it", () => {
    const broken = new Set(Object.values(FAULTS).map(([check]) => check));
    expect(CHECKS.map(({ id }) => id).filter((id) => !broken.has(id))).toEqual([]);
  });

  test.concurrent.each(faults("brief"))("%s: is noticed by %s", (fault, check) =>
    expectNoticed(work, fault, check),
  );
});

describe("the command", () => {
  async function cli(...args: string[]) {
    const said = { out: "", err: "" };
    const io = {
      out: createPrinter((text) => (said.out += text)),
      err: createPrinter((text) => (said.err += text)),
      env: {},
      isTty: false,
      columns: 0,
      readStdin: () => Promise.resolve(""),
      stdin: () => Readable.from([]),
      write: () => Promise.resolve(),
      interrupted: new AbortController().signal,
      clock: realClock,
    };
    const extraCommands = (program: Parameters<typeof registerRuntime>[0]) =>
      registerRuntime(program, io);
    const code = await runCli(["runtime", "check", ...args], io, { version: "0", extraCommands });
    return { code, ...said };
  }

  test("prints each rule, and how many hold", async () => {
    const path = await referenceDriver(work);
    const told = await cli(path, "--note-path", "/note", "--only", "probe,restore");
    expect(told).toMatchObject({ code: 0, err: "" });
    expect(told.out).toMatch(/^ok +probe: .*\nok +restore: .*\n2 of 2 rules kept\n$/);
  });

  test("fails with its findings, also as JSON", async () => {
    const path = await faultyDriver(work, "cannot be used");
    const rootfs = join(work, "rootfs");
    writeFileSync(rootfs, "a root filesystem");
    const told = await cli(path, "--rootfs", rootfs, "--only", "probe,versions");
    expect(told).toMatchObject({ code: 1, err: "error: 1 of 2 rules are broken\n" });
    expect(told.out).toContain(
      "failed       probe: reports that it can be used on this host\n    it is not",
    );
    const asJson = await cli(path, "--rootfs", rootfs, "--only", "probe", "--json");
    expect(asJson.code).toBe(1);
    expect(JSON.parse(asJson.out)).toMatchObject({ items: [{ id: "probe", result: "failed" }] });
  });

  test.each([
    [["no-such-file"], 75, "does not exist"],
    [["x", "--only", "nothing"], 2, "unknown check nothing"],
    [["x", "--port", "0"], 2, "must be 1 to 65535"],
  ])("%j is refused", async (args, code, said) => {
    const told = await cli(...args);
    expect(told.code).toBe(code);
    expect(told.err).toContain(said);
  });

  test("boots its own guest if none is given", async () => {
    const path = join(work, "guest.ext4");
    await writeGuestRootfs(path);
    // Its file has one gibibyte, nearly all of it holes.
    const superblock = Buffer.alloc(1_024);
    const file = openSync(path, "r");
    readSync(file, superblock, 0, superblock.length, 1_024);
    closeSync(file);
    expect(superblock.readUInt16LE(56)).toBe(0xef53);
  });
});
