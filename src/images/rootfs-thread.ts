/** Entry point of a build's threads (see thread-build.ts). Each loads only the code of its role. */
import { parentPort, workerData } from "node:worker_threads";
import { linkToParent } from "../system/threads/linked-thread.ts";
import type { Role, ThreadMethods, TreeListener } from "./rootfs-messages.ts";

const load = {
  decoder: () => import("./decoder-thread.ts"),
  tree: () => import("./tree-thread.ts"),
  packages: () => import("./packages/file-packages.ts"),
};
// A thread may start before its work is known. A rejection ends the thread.
void load[workerData as Role]();

const link = linkToParent();
const methods: ThreadMethods = {
  decode: async (input) => (await load.decoder()).runDecoder(input),
  buildTree: async (input) => (await load.tree()).runTree(input, link.connect<TreeListener>()),
  listPackages: async (query) => (await load.packages()).answerQuery(query),
  exitWhenDone: () => parentPort?.unref(),
};
link.serve(methods);
