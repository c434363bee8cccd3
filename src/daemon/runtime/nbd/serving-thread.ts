/** Entry point of a further thread of the disk server. */
import { parentPort, workerData } from "node:worker_threads";
import { ThreadServer, type ThreadSetup, type ToThread } from "./thread-server.ts";

const server = new ThreadServer(workerData as ThreadSetup, (message) =>
  parentPort?.postMessage(message),
);
parentPort?.on("message", (message: ToThread) => server.hear(message));
