/**
 * Reads a job's log lines from other nodes, for a stream of the job's events. Other nodes don't
 * announce new lines, so they are polled when the job makes progress. The ids of events contain how
 * far each node's lines were read, so that a reader who reconnects misses nothing.
 */
import type { JobLogLine, Services } from "../../../domain/index.ts";
import { parseReadTo, readToText } from "./job-log.ts";
import { logKeepers } from "./job-record.ts";

export interface OtherLines {
  /**
   * Sends new lines. Also resolves if a node does not respond; it is polled again the next time.
   * @param options.isLast true for the last call; it does not wait for nodes that can only have old
   * lines
   */
  poll(options?: { isLast: boolean }): Promise<void>;
  /** Returns an event's id, extended by how far the other nodes' lines were read. */
  idAt(eventId: string): string;
}

/** Splits the id into the event's own id and the last line that was sent, by node. */
export function parseEventId(text: string): { event: string; readTo: Map<string, number> } {
  const [event = "", read = ""] = text.split("~");
  return { event, readTo: parseReadTo(read) };
}

/** @param readTo position of a reader who reconnects; new readers get the lines from now on */
export function followOthers(
  services: Services,
  jobId: string,
  readTo: Map<string, number>,
  send: (line: JobLogLine) => void,
): OtherLines {
  const keepers = () =>
    logKeepers(services.jobs.get(jobId), services.nodeId).filter(
      (node) => node !== services.nodeId,
    );
  // Nodes that take up the job later have no lines yet.
  const hasOlder = new Set(keepers().filter((node) => !readTo.has(node)));
  const readNode = async (node: string): Promise<void> => {
    const after = readTo.get(node) ?? 0;
    const { items, unanswered } = await services.jobs.log(jobId, { node, after: String(after) });
    if (unanswered.length > 0) return;
    readTo.set(node, items.at(-1)?.sequence ?? after);
    if (!hasOlder.delete(node)) items.forEach(send);
  };
  const readAll = async (isLast: boolean): Promise<void> => {
    const nodeIds = keepers().filter((node) => !isLast || !hasOlder.has(node));
    // A node may have left the cluster.
    await Promise.allSettled(nodeIds.map(readNode));
  };
  let reading: Promise<void> = Promise.resolve();
  let next: Promise<void> | undefined;
  return {
    poll({ isLast } = { isLast: false }) {
      next ??= reading.then(() => {
        next = undefined;
        // The job may have been deleted.
        reading = readAll(isLast).catch(() => undefined);
        return reading;
      });
      return next;
    },
    idAt: (eventId) => (readTo.size === 0 ? eventId : `${eventId}~${readToText(readTo)}`),
  };
}
