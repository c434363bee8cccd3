/** Entry point of a further thread of the disk server. */
import { workerData } from "node:worker_threads";
import { linkToParent } from "../../system/threads/linked-thread.ts";
import { ThreadServer, type MainMethods, type ThreadSetup } from "./thread-server.ts";

const link = linkToParent();
const main = link.connect<MainMethods>();
link.serve(new ThreadServer(workerData as ThreadSetup, (message) => main.report.notify(message)));
