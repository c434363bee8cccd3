/** What the host does in place of an agent that lacks a feature. kills.ts has more. */
import {
  AttachmentEvents,
  type GuestAttachment,
  type GuestFolder,
  type GuestOptions,
  type GuestProcess,
  queueInput,
} from "../../domain/index.ts";
import { type AgentLevel, agentCan } from "./agent-features.ts";

/** For an agent without `keepAttachments`. The attachment ends with its connection. */
export function attachUnkept(process: GuestProcess): GuestAttachment {
  const events = new AttachmentEvents(process.output(), 0);
  const input = queueInput({
    write: (bytes) => process.write(bytes).finally(() => events.noteTaken(bytes.length)),
    endInput: () => process.endInput(),
  });
  const facts = { pid: process.pid, position: undefined, inputTaken: 0 };
  return {
    ...facts,
    events,
    ...input,
    confirm: () => undefined,
    release: () => Promise.resolve(true),
  };
}

/** Lists the folders whose mount points the host must create before the root becomes read-only. */
export function listEarlyMountPoints(
  agent: AgentLevel,
  { read_only = false, folders = [] }: GuestOptions,
): readonly GuestFolder[] {
  return read_only && !agentCan(agent, "createMountPointsOnReadOnlyRoot") ? folders : [];
}

const IDLE_SLEEP = "sleep 2147483647";
const IDLE_SHELL = `sh -c while :; do ${IDLE_SLEEP} & wait; done`;

/** Recognizes the processes with which a guest idles that 0.4.0 or earlier has started. */
export const isOldIdleProcess = (command: string, parentPid: number): boolean =>
  command === IDLE_SHELL || (parentPid === 1 && command === IDLE_SLEEP);
