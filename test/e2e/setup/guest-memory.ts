/** Fills the memory of guests that have busybox, and measures what it costs their host. */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { PAGE_BYTES, decodeLayer } from "../../../src/runtime/memory/saved-memory.ts";
import type { TestDaemon } from "../../support/daemon.ts";

/** Writes pages that are not zeros, which no save would store. */
export const fill = (path: string, mib: number): string =>
  `busybox yes ${"x".repeat(200)} | busybox head -c 1048576 >/dev/shm/mib
   busybox cat ${"/dev/shm/mib ".repeat(mib)} | busybox dd of=${path} bs=1M iflag=fullblock conv=fsync 2>/dev/null`;

/** No free block is this large. Newer kernels still report whole blocks of 4 MiB. */
export const STOP_BALLOON = `order=/sys/module/page_reporting/parameters/page_reporting_order
  echo 20 >$order || echo 10 >$order`;

/** Leaves out the template's own packs, which every save links. */
export async function packMib(dir: string): Promise<number> {
  const [index = ""] = (await readdir(dir)).filter((name) => name.endsWith("memory.layer"));
  const { packs } = decodeLayer(await readFile(join(dir, index), "utf8"));
  const own = packs.filter(({ isOfTemplate }) => isOfTemplate !== true);
  expect(own).not.toEqual([]);
  return own.reduce((sum, { pages }) => sum + (pages * PAGE_BYTES) / 1_048_576, 0);
}

export function watchGuest(daemon: TestDaemon, id: string) {
  const dir = join(daemon.dataDir, "sandboxes", id);
  async function sh(script: string): Promise<string> {
    const done = await daemon.cli(["sandbox", "exec", id, "--", "busybox", "sh", "-ec", script]);
    expect(done, done.stderr).toMatchObject({ code: 0 });
    return done.stdout;
  }
  async function post(step: string, body = {}) {
    const response = await daemon.request("POST", `/v1/sandboxes/${id}/${step}`, body);
    expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
    return response.body;
  }
  return {
    dir,
    sh,
    post,
    async privateMib(): Promise<number> {
      const { pid } = await daemon.get(`/v1/sandboxes/${id}`);
      const text = await readFile(`/proc/${String(pid)}/smaps_rollup`, "utf8");
      return Number(/^Anonymous:\s+(\d+)/m.exec(text)![1]) / 1_024;
    },
    /** Pauses and resumes the guest. @returns the size of its saved memory */
    async savedMib(): Promise<number> {
      await post("pause");
      const mib = await packMib(join(dir, "paused"));
      await post("resume");
      return mib;
    },
    /** Runs a script. @returns how much the guest has read from its disk meanwhile */
    async readMib(script: string): Promise<number> {
      const sectors = "$(busybox awk '{print $3}' /sys/block/vda/stat)";
      return (
        Number(await sh(`a=${sectors}; ${script} >/dev/null; echo $((${sectors} - a))`)) / 2_048
      );
    },
  };
}
