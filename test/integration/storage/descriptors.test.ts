/** Work that the disk refuses leaves no descriptor open. */
import { randomUUID } from "node:crypto";
import { mkdir, readdir, readlink } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { expect, it } from "vitest";
import { Uploads } from "../../../src/daemon/control/builds/uploads.ts";
import { CommandLog } from "../../../src/runtime/agent/command-log.ts";
import { AppError } from "../../../src/domain/index.ts";
import { realClock, recordedLog, withFolder } from "../../support/storage.ts";

async function openBelow(dir: string): Promise<string[]> {
  const fds = await readdir("/proc/self/fd");
  const targets = fds.map((fd) => readlink(`/proc/self/fd/${fd}`).catch(() => ""));
  return (await Promise.all(targets)).filter((target) => target.startsWith(dir));
}

it("an upload that finds no disk space leaves no file", () =>
  withFolder(async (dir) => {
    const space = { reserve: () => Promise.reject(new AppError("disk_space_low")) };
    const deps = { dir, space, clock: realClock, random: { uuid: randomUUID } };
    const uploads = new Uploads({ ...deps, log: recordedLog() });
    const received = uploads.receive("1".repeat(64), Readable.from([]));
    await expect(received).rejects.toMatchObject({ code: "disk_space_low" });
    expect(await openBelow(dir)).toEqual([]);
    expect(await readdir(dir)).toEqual([]);
  }));

it("a sandbox's log that cannot be continued closes its folder", () =>
  withFolder(async (dir) => {
    await mkdir(join(dir, "command-0.log"));
    await expect(CommandLog.open(dir)).rejects.toMatchObject({ code: "EISDIR" });
    expect(await openBelow(dir)).toEqual([]);
  }));
