// Loaded into each thread of a daemon. SIGALRM then causes an uncaught error in each VM worker.
const { BroadcastChannel, isMainThread, workerData } = require("node:worker_threads");

if (isMainThread || workerData?.setup?.vms !== undefined) {
  const channel = new BroadcastChannel("crash-workers");
  channel.unref();
  if (isMainThread) process.on("SIGALRM", () => channel.postMessage(undefined));
  else {
    channel.onmessage = () => {
      throw new Error("the test ends this worker");
    };
  }
}
