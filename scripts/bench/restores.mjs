// Times restores by the daemon and by bare QEMU alternately, one at a time and many at once.
import { get } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { median } from "./table.mjs";

const RESPONSE_TIMEOUT_MS = 60_000;

const responds = (port) =>
  new Promise((resolve) => {
    const onResponse = (response) => resolve(response.resume().statusCode === 200);
    get({ host: "127.0.0.1", port, agent: false }, onResponse).on("error", () => resolve(false));
  });

/** Resolves with the time of the guest's first HTTP response. */
export async function firstResponse(port) {
  const until = performance.now() + RESPONSE_TIMEOUT_MS;
  while (!(await responds(port))) {
    if (performance.now() > until) throw new Error(`the guest at port ${port} does not respond`);
    await sleep(1);
  }
  return performance.now();
}

/**
 * Gives sandboxes the form of the VMs of `bareQemu`. A sandbox counts as running when the API has
 * responded, which includes its durable record.
 */
export const sandboxStarter =
  (daemon, { template_id }) =>
  () => {
    let sandbox;
    return {
      async start() {
        sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
        const { pid, ports, timings } = sandbox;
        const { port } = ports["8080"];
        return { runningAt: performance.now(), driverMs: timings.running_ms, port, pid };
      },
      stop: async () => sandbox && daemon.call("DELETE", `/v1/sandboxes/${sandbox.sandbox_id}`),
    };
  };

/** Starts VMs at once, gives them to `use` with the time of the start, and ends them. */
export async function withVms(prepare, count, use) {
  const vms = Array.from({ length: count }, prepare);
  const began = performance.now();
  const starts = vms.map((vm) => vm.start());
  try {
    return await use(await Promise.all(starts), began);
  } finally {
    await Promise.allSettled(starts);
    await Promise.all(vms.map((vm) => vm.stop()));
  }
}

export const timeOne = (prepare) =>
  withVms(prepare, 1, async ([{ runningAt, driverMs, port }], began) => ({
    running: driverMs ?? runningAt - began,
    returned: runningAt - began,
    respondedMs: (await firstResponse(port)) - began,
  }));

export const timeMany = (count) => (prepare) =>
  withVms(prepare, count, async (started, began) => ({
    running: Math.max(...started.map((one) => one.runningAt)) - began,
    respondedMs:
      Math.max(...(await Promise.all(started.map((one) => firstResponse(one.port))))) - began,
  }));

/**
 * Returns the medians of each kind of VM. Interleaving spreads the host's changing speed over all.
 */
export async function interleave(kinds, rounds, time) {
  const runs = kinds.map(() => []);
  for (let round = 0; round < rounds; round++) {
    for (const [index, prepare] of kinds.entries()) runs[index].push(await time(prepare));
  }
  return runs.map((all) =>
    Object.fromEntries(Object.keys(all[0]).map((key) => [key, median(all.map((one) => one[key]))])),
  );
}
