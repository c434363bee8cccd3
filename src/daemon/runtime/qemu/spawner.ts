/**
 * Starts processes through the spawner (native/host/spawner). A fork of the daemon copies its page
 * tables, and stops all its threads for a time that grows with its memory.
 */
import PQueue from "p-queue";
import { realClock } from "../../../system/clock.ts";
import { findProgram } from "../../host/architecture.ts";
import { SpawnerProcess, type Child, type SpawnRequest } from "./spawner-process.ts";

const PROGRAM = findProgram("spawner");
/** Bounds the spawner's descriptors. Two channels for each fit the backlog of every kernel. */
const MAX_REQUESTS = 32;

/** Each thread loads this module by itself, and so has a spawner of its own. */
let spawner: SpawnerProcess | undefined;
const requests = new PQueue({ concurrency: MAX_REQUESTS });

/**
 * Starts a process in a session of its own. It outlives the spawner, the thread and the daemon.
 * @throws Error that names the step that has failed; no process is left then
 */
export const spawnDetached = (request: SpawnRequest): Promise<Child> =>
  requests.add(() => {
    if (spawner?.isRunning !== true) spawner = new SpawnerProcess(PROGRAM, realClock);
    return spawner.spawn(request);
  });
