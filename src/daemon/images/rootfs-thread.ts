/** Entry point of a build's threads (see thread-build.ts). Each loads only the code of its role. */
import { parentPort, workerData } from "node:worker_threads";
import type { DecoderInput, PackagesInput } from "./rootfs-messages.ts";

const input = <T>() => new Promise<T>((resolve) => parentPort?.once("message", resolve));

async function run(): Promise<void> {
  if (workerData === "decoder") {
    const { runDecoder } = await import("./decoder-thread.ts");
    for (let next; (next = await input<DecoderInput | null>()) !== null;) {
      await runDecoder(next);
      parentPort?.postMessage("idle");
    }
  } else if (workerData === "packages") {
    const { answerQuery } = await import("./packages/file-packages.ts");
    for (;;) parentPort?.postMessage(await answerQuery((await input<PackagesInput>()).query));
  } else {
    const { runTree } = await import("./tree-thread.ts");
    for (;;) await runTree(await input(), (...message) => parentPort?.postMessage(...message));
  }
}

// A rejection ends the thread with an `error` event.
void run();
