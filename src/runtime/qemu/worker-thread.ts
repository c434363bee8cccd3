/** The entry of a thread that runs VMs. */
import { setMaxListeners } from "node:events";
import { workerData, type MessagePort } from "node:worker_threads";
import { realClock as clock } from "../../system/clock.ts";
import { createBulk } from "../../system/bulk/bulk.ts";
import { skipHoles } from "../../system/bulk/skip-holes.ts";
import { realRandom as random } from "../../system/random.ts";
import type { HostServices } from "./host-services.ts";
import { listExtents } from "../../system/files/file-extents.ts";
import { delegateSpawnerStart } from "./process/spawner.ts";
import { serveWorker, type QemuWorkerSetup } from "./worker.ts";

// A shared emitter may have a listener for each operation under way.
setMaxListeners(1_000);

const { port, setup } = workerData as { port: MessagePort; setup: QemuWorkerSetup };
// Each worker hashes in a thread of its own, so that saves do not wait for each other.
const { hashChunks, ...bulk } = createBulk(clock);
const readManifest = skipHoles(bulk.readManifest, listExtents);
const link = serveWorker(port, setup, { clock, random, hashChunks, readManifest, listExtents });
const { host } = link.connect<{ host: HostServices }>();
delegateSpawnerStart((folders) => host.startSpawner(folders));
