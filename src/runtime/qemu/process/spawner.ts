/**
 * Starts processes through the spawner (native/host/spawner). A fork of the daemon copies its page
 * tables, and stops all its threads for a time that grows with its memory.
 */
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import PQueue from "p-queue";
import { realClock } from "../../../system/clock.ts";
import { SpawnerProcess, type Child, type SpawnRequest } from "./spawner-process.ts";
import { startSpawner, type SpawnerAddress } from "./spawner-start.ts";

type Start = (folders: readonly string[]) => Promise<SpawnerAddress>;

/** Bounds the spawner's descriptors. Two channels for each fit the backlog of every kernel. */
const MAX_REQUESTS = 32;

/** Each thread loads this module by itself, and so has a spawner of its own. */
let spawner: SpawnerProcess | undefined;
let start: Start = startSpawner;
const requests = new PQueue({ concurrency: MAX_REQUESTS });

/** Lets another thread start this thread's spawners. */
export const delegateSpawnerStart = (to: Start): void => void (start = to);

/**
 * Starts a process in a session of its own. It outlives the spawner, the thread and the daemon.
 * @throws Error that names the step that has failed; no process is left then
 */
export const spawnDetached = (request: SpawnRequest): Promise<Child> =>
  requests.add(() => {
    if (spawner?.isRunning !== true)
      spawner = new SpawnerProcess(
        start([tmpdir(), request.cwd].map((path) => resolve(path))),
        realClock,
      );
    return spawner.spawn(request);
  });
