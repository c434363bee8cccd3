/** The serial port to a guest's agent. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { DamagedFile } from "../../domain/index.ts";
import { connectUnix, isDeadSocket } from "../agent/unix-socket.ts";
import { AGENT_PORT } from "../guest/guest-agent.ts";
import { VM_FILES } from "./command.ts";
import type { Qmp } from "./qmp.ts";
import { listenOnAgentPort } from "../old-guests/index.ts";

/**
 * Opens another connection to the agent's port.
 * @param isSaving a new socket would let input reach a suspended guest, so none is made in a save
 */
export async function connectAgent(
  qmp: Pick<Qmp, "execute" | "monitor">,
  vmDir: string,
  isSaving: () => boolean,
): Promise<Duplex> {
  const path = join(vmDir, VM_FILES.agent);
  // The connection below reports a QEMU or a socket that does not respond.
  await unblockOutput(qmp, vmDir).catch(() => undefined);
  // Reuse an existing socket: if QEMU replaced it, it would remove the new socket together with the
  // old.
  const there = await connectUnix(path, { largeReads: true }).catch((error: unknown) => {
    if (isDeadSocket(error)) return undefined;
    throw error;
  });
  if (there !== undefined) return there;
  await rm(path, { force: true });
  if (isSaving()) throw new Error("the guest is being saved");
  await listenOnAgentPort(qmp, VM_FILES.agent).catch((cause: unknown) => {
    throw new DamagedFile(path, "is missing, and QEMU cannot make it again", cause);
  });
  return connectUnix(path, { largeReads: true });
}

/**
 * If a full socket is closed while the guest is suspended, QEMU blocks the guest's output until the
 * next hang-up. This causes a hang-up in that case. The guest must be running.
 */
export async function unblockOutput(
  qmp: Pick<Qmp, "execute" | "monitor">,
  vmDir: string,
): Promise<void> {
  const devices = (await qmp.execute("query-chardev")) as { label: string; filename: string }[];
  const socket = devices.find(({ label }) => label === "agent");
  if (socket?.filename.startsWith("disconnected:") !== true) return;
  if (await isOutputBlocked(qmp)) (await connectUnix(join(vmDir, VM_FILES.agent))).destroy();
}

/** Returns QEMU's text about the port, which includes `guest on, host on, throttle off`. */
async function describeAgentPort(qmp: Pick<Qmp, "monitor">): Promise<string> {
  const tree = await qmp.monitor("info qtree");
  const [, port = ""] = tree.split(`name = "${AGENT_PORT}"`);
  return port.slice(0, 400);
}

/** Whether QEMU holds the agent's output back, because the socket was full. */
export const isOutputBlocked = async (qmp: Pick<Qmp, "monitor">): Promise<boolean> =>
  /\bthrottle on\b/.test(await describeAgentPort(qmp));

/** Whether a program in the guest has opened the agent's port. */
export const isAgentListening = async (qmp: Pick<Qmp, "monitor">): Promise<boolean> =>
  /\bguest on\b/.test(await describeAgentPort(qmp));
