// Loaded into each thread of a daemon. It ends VM workers by an uncaught error: all at SIGALRM, or
// the next worker that renames or links a file to a path which matches the pattern in CRASH_FILE.
import fs from "node:fs";
import { BroadcastChannel, isMainThread, workerData } from "node:worker_threads";

const isVmWorker = workerData?.setup?.vms !== undefined;
const crash = () => {
  throw new Error("the test ends this worker");
};

if (isMainThread || isVmWorker) {
  const channel = new BroadcastChannel("crash-workers");
  channel.unref();
  if (isMainThread) process.on("SIGALRM", () => channel.postMessage(undefined));
  else channel.onmessage = crash;
}

for (const name of isVmWorker ? ["rename", "link"] : []) {
  const original = fs.promises[name];
  const file = process.env.CRASH_FILE;
  fs.promises[name] = async (from, to) => {
    await original(from, to);
    if (!fs.existsSync(file) || !new RegExp(fs.readFileSync(file, "utf8")).test(to)) return;
    fs.rmSync(file);
    await new Promise(() => setImmediate(crash));
  };
}
