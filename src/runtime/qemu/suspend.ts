/**
 * Suspends a guest so that nothing changes its memory or its devices any more. A save captures the
 * two at different moments, and QEMU refuses to load a state that does not fit the memory.
 *
 * QEMU's `stop` completes block requests and queued packets, and holds back packets, entropy, and
 * the input and hang-ups of the agent's socket. Balloon and console act only for a running
 * processor. That leaves the agent's output: QEMU sends what a full socket has refused as soon as
 * the daemon reads, and advances the queue in the guest's memory (hw/char/virtio-serial-bus.c). A
 * stopped guest adds nothing to that queue, so it is enough to wait until the queue is empty.
 */
import { AppError, type Clock } from "../../domain/index.ts";
import type { SaveHold } from "../vm/hypervisor.ts";
import { isOutputBlocked } from "./agent-channel.ts";
import type { Qmp } from "./qmp.ts";

/** The output queue of serial port 1. Port 0 and the control channel have two queues each. */
const OUTPUT_QUEUE = 5;
/** The daemon always reads the agent's socket, so the queue is normally empty in milliseconds. */
const DRAIN_MS = 10_000;

/** @throws AppError driver_unavailable, or as `hold`; the guest's processors may be stopped then */
export async function suspendGuest(qmp: Qmp, clock: Clock, hold?: SaveHold): Promise<void> {
  const devices = (await qmp.execute("x-query-virtio")) as { name: string; path: string }[];
  const path = devices.find(({ name }) => name === "virtio-serial")?.path;
  const readQueue = async () =>
    (await qmp.execute("x-query-virtio-queue-status", { path, queue: OUTPUT_QUEUE })) as {
      inuse: number;
      "used-idx": number;
    };
  await hold?.begin();
  await qmp.execute("stop");
  hold?.check();
  const until = clock.monotonic() + DRAIN_MS;
  // QEMU leaves the queue either empty, or with the refused buffer in use.
  for (let queue = await readQueue(); queue.inuse > 0;) {
    if (clock.monotonic() > until) {
      const what = `QEMU did not send the guest's output within ${DRAIN_MS / 1_000} s`;
      throw new AppError("driver_unavailable", what);
    }
    const isBlocked = await isOutputBlocked(qmp);
    const sent = queue["used-idx"];
    await clock.sleep(1);
    queue = await readQueue();
    // A buffer that was dropped at a hang-up counts as in use for ever in a restored guest.
    if (!isBlocked && queue["used-idx"] === sent) return;
  }
}
