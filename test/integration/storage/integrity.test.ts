/** Damage in the files that LevelDB has written. */
import {
  copyFile,
  mkdir,
  mkdtemp,
  readFile,
  readdir,
  rename,
  rm,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { levelDatabase, type Row } from "../../../src/storage/database.ts";
import { CheckedFile } from "../../../src/storage/integrity/checksum.ts";
import { checkLog } from "../../../src/storage/integrity/log-file.ts";
import { checkTable } from "../../../src/storage/integrity/table-file.ts";

let dir: string;
beforeEach(async () => void (dir = await mkdtemp(join(tmpdir(), "tc-integrity-"))));
afterEach(() => rm(dir, { recursive: true, force: true }));

/** Opens the database, writes the rows one by one, and returns all that it has. */
async function visit(rows: readonly Row[] = []): Promise<Row[]> {
  const database = await levelDatabase(dir);
  await database.open();
  for (const [key, value] of rows) {
    await database.batch([{ type: "put", key, value }], { sync: false });
  }
  const found: Row[] = [];
  for await (const page of database.pages({})) found.push(...page);
  await database.close();
  return found;
}

/** Leaves the first half of the rows in a table, and the second half in the log. */
async function fill(count = 400): Promise<Row[]> {
  const rows = Array.from({ length: count }, (_, at): Row => {
    return [`template-${1_000 + at}`, `value ${at} `.repeat(at)];
  });
  await visit(rows.slice(0, count / 2));
  await visit(rows.slice(count / 2));
  return rows;
}

const findPath = async (part: string) =>
  join(dir, (await readdir(dir)).find((name) => name.includes(part)) ?? part);

async function change(part: string, how: (bytes: Buffer) => Buffer): Promise<void> {
  const path = await findPath(part);
  await writeFile(path, how(await readFile(path)));
}

function flipped(bytes: Buffer, bit: number): Buffer {
  const copy = Buffer.from(bytes);
  copy.writeUInt8(copy.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
  return copy;
}

describe("a flipped bit", () => {
  it.each([".log", ".ldb", "MANIFEST", "CURRENT"])("in %s changes no row", async (part) => {
    const rows = await fill();
    await change(part, (bytes) => flipped(bytes, bytes.length * 4));
    expect(await visit()).toEqual(rows);
  });

  it.each([
    [".log", checkLog],
    [".ldb", checkTable],
  ])("is corrected wherever it is in %s", async (part, check) => {
    await fill(8);
    const bytes = await readFile(await findPath(part));
    // The zeros in a table's footer mean nothing, and neither does a number's run into them.
    const isPadding = (at: number) => part === ".ldb" && at >= -45 && at < -8;
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      if (isPadding((bit >> 3) - bytes.length)) continue;
      const file = new CheckedFile(flipped(bytes, bit));
      check(file);
      expect(file.bytes.equals(bytes), `bit ${bit}`).toBe(true);
    }
  });
});

describe("more damage", () => {
  it.each([".log", ".ldb", "MANIFEST"])("in %s is refused, and nothing changes", async (part) => {
    const rows = await fill();
    const flipTwo = (bytes: Buffer) => flipped(flipped(bytes, 100), 110);
    await change(part, flipTwo);
    await expect(visit()).rejects.toThrow(`${await findPath(part)} is damaged at byte 0`);
    await change(part, flipTwo);
    expect(await visit()).toEqual(rows);
  });
});

describe("a power failure", () => {
  it("may leave half a record and half a table", async () => {
    const rows = await fill();
    await change(".log", (bytes) => Buffer.concat([bytes.subarray(0, -9), Buffer.alloc(4_096)]));
    await writeFile(join(dir, "000099.ldb"), "unfinished");
    expect(await visit()).toEqual(rows.slice(0, -1));
  });

  it("may leave a hole in the log, after which no write counts", async () => {
    const rows = await fill();
    await change(".log", (bytes) => bytes.fill(0, 8_192, 12_288));
    expect(await visit()).toEqual(rows.slice(0, 203));
  });

  describe("during a change of logs", () => {
    const LATER: Row = ["template-later", "value"];

    /** Adds a newer log with `LATER`, as LevelDB has it until the older log is in a table. */
    async function fillTwoLogs(): Promise<Row[]> {
      const rows = await fill();
      const before = join(dir, "before");
      await mkdir(before);
      const names = (await readdir(dir)).filter((name) => name !== "before");
      for (const name of names) await copyFile(join(dir, name), join(before, name));
      await visit([LATER]);
      const newer = await findPath(".log");
      for (const name of names) await rename(join(before, name), join(dir, name));
      expect((await readdir(dir)).filter((name) => name.endsWith(".log"))).toHaveLength(2);
      expect(await findPath(".log")).not.toBe(newer);
      return rows;
    }

    it("keeps both logs if they are whole", async () => {
      const rows = await fillTwoLogs();
      expect(await visit()).toEqual([...rows, LATER]);
    });

    it.each([
      ["has a hole", (bytes: Buffer) => bytes.fill(0, 8_192, 12_288), 203],
      ["begins with a hole", (bytes: Buffer) => bytes.fill(0, 0, 4_096), 200],
      ["lacks its end", (bytes: Buffer) => bytes.subarray(0, 8_192), 203],
      ["is empty", (bytes: Buffer) => bytes.subarray(0, 0), 200],
    ])("ends the catalog in the older log if that %s", async (_damage, how, kept) => {
      const rows = await fillTwoLogs();
      await change(".log", how);
      expect(await visit()).toEqual(rows.slice(0, kept));
      const copies = (await readdir(dir)).filter((name) => name.endsWith(".damaged")).sort();
      expect(await readFile(join(dir, copies.at(-1)!), "latin1")).toContain(LATER[0]);
    });
  });
});
