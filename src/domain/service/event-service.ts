/** Changes of the state, in the order in which this node saw them. */
import type { ChangeEvent } from "../base/event.ts";

export interface EventService {
  /** Calls the listener for every later change, in order. */
  subscribe(listener: (event: ChangeEvent) => void): () => void;
  /**
   * Events after that id; undefined when it is too old or from before a restart of the daemon.
   * @param project the reader's project: events that it cannot see may then be missing
   */
  since(id: string, project?: string): readonly ChangeEvent[] | undefined;
  /** Id of the newest event. */
  lastId(): string;
}
