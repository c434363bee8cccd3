/** The disks of all nodes. */
import type { StorageList } from "../node/storage-status.ts";

export interface StorageService {
  /** Every node's storage as this node knows it. */
  list(): StorageList;
  /** Like `list`, after querying the nodes whose state is old or unknown, or all with `force`. */
  refresh(options: { force: boolean }): Promise<StorageList>;
}
