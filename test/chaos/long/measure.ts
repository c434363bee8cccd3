/** Measures what a host or a process uses. */
import { execFile } from "node:child_process";
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { processesBelow } from "../../support/daemon.ts";
import { weigh } from "../fleet.ts";
import { listProcesses, type LongHost } from "./hosts.ts";
import { readRows, toRowKind } from "./rows.ts";

/** Memory and disk are in MiB, and times in milliseconds. */
export type Measures = Record<string, number>;

const MIB = 1024 ** 2;

export function addMeasures(list: readonly Measures[]): Measures {
  const sums: Measures = {};
  for (const [name, value] of list.flatMap((measures) => Object.entries(measures)))
    sums[name] = (sums[name] ?? 0) + value;
  return sums;
}

export async function measureProcess(pid: number): Promise<Measures> {
  const status = await readFile(`/proc/${pid}/status`, "utf8");
  const readField = (name: string) =>
    Number(new RegExp(`^${name}:\\s*(\\d+)`, "m").exec(status)![1]);
  return {
    "resident memory": readField("RssAnon") / 1_024,
    threads: readField("Threads"),
    descriptors: (await readdir(`/proc/${pid}/fd`)).length,
  };
}

/**
 * Gives the space and the number of files for each folder. A file with several links counts for
 * the last of its folders in the alphabet, so `content` has only what no guest's folder has.
 */
async function measureDisk(dataDir: string): Promise<Measures> {
  const args = [dataDir, "-mindepth", "1", "-ignore_readdir_race", "-printf", "%i %k %P\\n"];
  // `find` fails if a folder disappears, but still lists the others.
  const { stdout } = await promisify(execFile)("find", args, { maxBuffer: 256 * MIB }).catch(
    (error: unknown) => error as { stdout: string },
  );
  const files = [...stdout.matchAll(/^(\d+) (\d+) (.*)$/gm)].sort((a, b) =>
    a[3]! < b[3]! ? -1 : 1,
  );
  if (files.length === 0) throw new Error(`find has listed no file in ${dataDir}`);
  return addMeasures(
    [...new Map(files.map((file) => [file[1], file])).values()].map(([, , kib, path]) => {
      const folder = /^(artifacts\/chunks\/|artifacts\/|sandboxes\/(?=\.))?[^/]+/.exec(path!)![0];
      return { [`disk ${folder}`]: Number(kib) / 1_024, [`files ${folder}`]: 1 };
    }),
  );
}

/** Lists the VMs of the warm pool, and their network filters, which have left their folders. */
async function listWarmProcesses(dataDir: string): Promise<Set<number>> {
  const vms = await processesBelow(join(dataDir, "sandboxes/.waiting"));
  const children = await Promise.all(
    vms.map((pid) => readFile(`/proc/${pid}/task/${pid}/children`, "utf8").catch(() => "")),
  );
  return new Set([...vms, ...(children.join(" ").match(/\d+/g) ?? []).map(Number)]);
}

/** @param dir the folder of `weighedExecutable` */
export async function measureHost({ daemon, cgroup }: LongHost, dir: string): Promise<Measures> {
  const { heapUsed, external } = await weigh(daemon, dir);
  const rows = await readRows(daemon.dataDir);
  const warm = await listWarmProcesses(daemon.dataDir);
  return {
    "live memory": (heapUsed + external) / MIB,
    ...(await measureProcess(daemon.pid)),
    processes: listProcesses(cgroup).filter((pid) => !warm.has(pid)).length,
    "warm processes": warm.size,
    ...addMeasures(rows.map((row) => ({ [`rows ${toRowKind(row)}`]: 1 }))),
    ...(await measureDisk(daemon.dataDir)),
  };
}
