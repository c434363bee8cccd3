// Runs one build in a process of its own, and measures it.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { compileProgram } from "../lib/program.mjs";
import { root } from "./daemon-process.mjs";

/** Runs `templatecenter image build`. */
export function build(
  reference,
  output,
  { flags = [], node = process.execPath, watched = false } = {},
) {
  const args = ["image", "build", reference, "-o", output, "--json", "--no-sync", ...flags];
  return measure([node, join(root, "dist/daemon/main.js"), ...args], output, watched);
}

/** Builds as the daemon does, on all cores or on `cores` of them. */
export async function buildInside(
  reference,
  output,
  /** @type {{ cores?: number, watched?: boolean }} */ { cores, watched } = {},
) {
  const program = await compileProgram("test/bench/image.ts");
  const pinned = cores === undefined ? [] : ["taskset", "-c", ownCores().slice(0, cores).join()];
  return measure([...pinned, process.execPath, program, reference, output], output, watched);
}

function ownCores() {
  const [, list] = /Cpus_allowed_list:\s+(\S+)/.exec(readFileSync("/proc/self/status", "utf8"));
  return list.split(",").flatMap((range) => {
    const [first, last = first] = range.split("-").map(Number);
    return Array.from({ length: last - first + 1 }, (_, i) => first + i);
  });
}

/**
 * Returns the time and the JSON output.
 * @param watched adds peak memory in MB, and each thread's processor time in the order of their
 * start. Watching takes processor time from the build, so such a run is not for timing.
 */
async function measure(/** @type {string[]} */ [file, ...args], output, watched) {
  rmSync(output, { force: true });
  const began = performance.now();
  const child = spawn(file, args, { stdio: ["ignore", "pipe", "inherit"] });
  const seen = { peak: 0, threads: new Map() };
  const watch = watched ? setInterval(() => sample(child.pid, seen), 10) : undefined;
  const [out, [code]] = await Promise.all([text(child.stdout), once(child, "close")]);
  const ms = performance.now() - began;
  clearInterval(watch);
  if (code !== 0) throw new Error(`the build ended with ${code}`);
  return { ms, peak: seen.peak, threadsMs: [...seen.threads.values()], ...JSON.parse(out) };
}

function sample(pid, seen) {
  const read = (name) => readFileSync(`/proc/${pid}/${name}`, "utf8");
  try {
    seen.peak = Math.max(seen.peak, Number(/VmHWM:\s+(\d+)/.exec(read("status"))?.[1] ?? 0) / 1024);
    for (const id of readdirSync(`/proc/${pid}/task`).sort((a, b) => Number(a) - Number(b))) {
      seen.threads.set(id, Number.parseInt(read(`task/${id}/schedstat`)) / 1e6);
    }
  } catch {
    // The process or a thread has ended.
  }
}
