/** Gives a running VM a new network filter. */
import type { Socket } from "node:net";
import { AppError, errorText, type Clock } from "../../../domain/index.ts";
import { ENDS, FILTER_PROGRAM, WIRE, hubPort } from "./network.ts";
import { passConnection } from "./pass-file.ts";
import type { Qmp } from "./qmp.ts";
import { spawnDetached } from "./spawner.ts";

/** A port of the card's hub that leads nowhere, and so discards packets. */
const DISCARD = "discard";

const notStarted = (reason: string): AppError =>
  new AppError("driver_unavailable", `the network filter did not start: ${reason}`);

/**
 * Starts a filter in the folder of a running VM, and puts it between the guest and its network.
 * @throws AppError driver_unavailable
 */
export async function addFilter(
  qmp: Qmp,
  dir: string,
  commands: string,
  clock: Clock,
): Promise<void> {
  const { channels } = await spawnDetached({
    program: FILTER_PROGRAM,
    args: [],
    cwd: dir,
    env: {},
    descriptors: ["channel", "channel", { append: "/dev/null" }],
  }).catch((error: unknown) => {
    throw notStarted(errorText(error));
  });
  const [input, output] = channels as readonly [Socket, Socket];
  try {
    input.write(commands);
    const isReady = await new Promise<boolean>((resolve) => {
      output.once("data", () => resolve(true)).once("close", () => resolve(false));
      if (output.destroyed) resolve(false);
    });
    if (!isReady) throw notStarted("it ended");
    await connectFilter(qmp, dir, clock);
  } finally {
    // Ends the filter unless QEMU is connected.
    input.destroy();
    output.destroy();
  }
}

async function connectFilter(qmp: Qmp, dir: string, clock: Clock): Promise<void> {
  // QEMU queues a packet that no port of the hub can take, and the card sends nothing more until
  // that queue is flushed, which a new port does not do. A failed attempt may have left this port.
  const discard = { type: "hubport", id: DISCARD, hubid: 0 };
  await qmp.execute("netdev_add", discard).catch(() => undefined);
  // Cuts the guest off first. Only some of these exist.
  for (const id of [WIRE, ...ENDS.flatMap((end) => [hubPort(end.id), end.id])]) {
    await qmp.execute("netdev_del", { id }).catch(() => undefined);
  }
  const addPort = (id: string, hubid: number, netdev: string) =>
    qmp.execute("netdev_add", { type: "hubport", id, hubid, netdev });
  // Before the filter's ends, because the queue of this hub would stop the filter likewise.
  await addPort(WIRE, 1, "net");
  for (const [hub, { id, socket }] of ENDS.entries()) {
    // Has the frames of `stream`, which does not find a descriptor by its name in all versions.
    await passConnection(qmp, { dir, socket, fdname: id }, clock, (second) =>
      second.execute("netdev_add", { type: "socket", id, fd: id }),
    );
    await addPort(hubPort(id), hub, id);
  }
  await qmp.execute("netdev_del", { id: DISCARD });
}
