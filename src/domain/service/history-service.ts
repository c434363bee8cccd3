/** The use of processors, memory and disk over the last hour and day. */
import type { History, HistoryRange, NodeUseList } from "../node/history.ts";

export interface HistoryRequest {
  readonly range: HistoryRange;
  /** Only this node. Default: the sum of all nodes. */
  readonly node?: string | undefined;
  /** Only this project's running sandboxes. Default: whole hosts. */
  readonly project?: string | undefined;
}

export interface HistoryService {
  /** What each node uses now. */
  latest(): Promise<NodeUseList>;
  /** @throws AppError node_not_found, project_not_found */
  read(request: HistoryRequest): Promise<History>;
  /**
   * The history of a sandbox of this node, with its time on other nodes.
   * @throws AppError sandbox_not_found
   */
  ofSandbox(idOrName: string, range: HistoryRange): Promise<History>;
}
