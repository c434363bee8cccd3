// Empties this node and takes it out of the cluster, if the StatefulSet was scaled down. In any
// other case the pod returns with its volume, and the stop signal only pauses its sandboxes.
// node pre-stop.mjs SECONDS
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { ordinal, readStatefulSet, report } from "./kubernetes.mjs";

/** The time in which the Service stops sending new connections to this pod. */
const ENDPOINT_REMOVAL_MS = 5_000;
const API_RETRY_MS = 15_000;
const CHECK_MS = 10_000;
/** After its timeout, the node still hands over its vote. The grace period has a minute for that. */
const HANDOVER_MS = 50_000;
const DAEMON_UNREACHABLE = 5;

const node = process.env.POD_NAME;
const remainingMs = () => Number(process.argv[2]) * 1_000 - performance.now();

/** With no replicas, there is no node to move to. */
const isRemoved = (set) => set?.spec.replicas > 0 && set.spec.replicas <= ordinal;

/** Returns the command's exit code, and the error that it has printed. */
async function runLeave(onObstacle) {
  const seconds = Math.max(1, Math.ceil(remainingMs() / 1_000));
  const child = spawn("templatecenter", ["cluster", "leave", "--move", `--timeout=${seconds}s`], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  const lines = [];
  createInterface(child.stderr).on("line", (line) => {
    // The command's hint is for a daemon that keeps running.
    if (line.startsWith("hint: ")) return;
    if (line.startsWith("waiting: ")) onObstacle(line.slice("waiting: ".length));
    else if (lines.length > 0 || line.startsWith("error: ")) lines.push(line);
  });
  const [code] = await once(child, "close");
  return { code, problem: lines.join(" ") };
}

/** A daemon that is still starting does not listen yet. */
async function leave(onObstacle) {
  for (;;) {
    const result = await runLeave(onObstacle);
    if (result.code !== DAEMON_UNREACHABLE || remainingMs() <= 0) return result;
  }
}

/** Ends if the StatefulSet wants this pod again. Its next start then ends the drain. */
async function watch(set, readObstacle) {
  for (let isReported = false; ;) {
    await sleep(CHECK_MS);
    if (!isRemoved(await readStatefulSet().catch(() => set))) return undefined;
    if (isReported || readObstacle() === undefined) continue;
    isReported = true;
    await report(set, "Warning", "NodeLeaveDelayed", `${node} is waiting: ${readObstacle()}`);
  }
}

/** Returns the hook's exit code. */
async function scaleDown(set) {
  let obstacle;
  const result = await Promise.race([
    leave((reason) => (obstacle = reason)),
    watch(set, () => obstacle),
    sleep(Math.max(0, remainingMs() + HANDOVER_MS), { problem: "The daemon has not responded." }),
  ]);
  if (result === undefined) return 0;
  if (result.code === 0) {
    await report(set, "Normal", "NodeLeft", `${node} is empty, and has left the cluster`);
    return 0;
  }
  const message = `${node} is still a member. Scale up again to get back what is on its volume.`;
  await report(set, "Warning", "NodeLeaveFailed", `${message} ${result.problem}`.slice(0, 1_000));
  return 1;
}

try {
  const set = await readStatefulSet(API_RETRY_MS);
  process.exit(await (isRemoved(set) ? scaleDown(set) : sleep(ENDPOINT_REMOVAL_MS, 0)));
} catch (error) {
  console.error(error.message);
  process.exit(1);
}
