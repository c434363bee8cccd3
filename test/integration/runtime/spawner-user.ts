/**
 * Starts `sleep` through a spawner, in the main thread or in a worker, and prints its pid. With
 * `idle` nothing keeps this process alive; a worker is terminated by SIGUSR2.
 */
import { Worker, isMainThread, workerData } from "node:worker_threads";
import { spawnDetached } from "../../../src/runtime/qemu/process/spawner.ts";

async function startSleep(cwd: string): Promise<void> {
  const request = { program: "/bin/sleep", args: ["600"], cwd, env: {}, descriptors: [] };
  console.log((await spawnDetached(request)).id.pid);
}

const [mode, cwd] = (isMainThread ? process.argv.slice(2) : workerData) as [string, string];
if (mode !== "idle") setInterval(() => undefined, 60_000);
if (mode === "worker") {
  const worker = new Worker(process.argv[1]!, { workerData: ["main", cwd] });
  process.on("SIGUSR2", () => void worker.terminate());
} else {
  void startSleep(cwd);
}
