/** The entry of the thread through which the packets of private networks pass. */
import { workerData } from "node:worker_threads";
import { realClock } from "../../system/clock.ts";
import { linkToParent } from "../../system/threads/linked-thread.ts";
import { Forwarding } from "./forwarding.ts";
import { type BatchedPacket, PacketBatches } from "./packet-batches.ts";

export type MainMethods = {
  onWaiting: (sandboxId: string) => void;
  onOutbound: (batch: readonly BatchedPacket[]) => void;
};

const { path } = workerData as { path: string };
const link = linkToParent();
const main = link.connect<MainMethods>();
const outbound = new PacketBatches((batch) => main.onOutbound(batch));
const forwarding = new Forwarding(realClock, {
  onWaiting: (sandboxId) => main.onWaiting.notify(sandboxId),
  onOutbound: (...input) => outbound.add(...input),
});
// A thread that cannot listen ends with this error.
const listening = forwarding.listen(path);

const methods = {
  awaitListening: () => listening,
  setPort: forwarding.setPort.bind(forwarding),
  setRoutes: forwarding.setRoutes.bind(forwarding),
  setHeld: forwarding.setHeld.bind(forwarding),
  dropWaiting: forwarding.dropWaiting.bind(forwarding),
  receive(batch: readonly BatchedPacket[]): void {
    for (const { networkId, packet } of batch) forwarding.receive(networkId, packet);
  },
};
export type ThreadMethods = typeof methods;

link.serve(methods);
