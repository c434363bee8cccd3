/** The summary of the node and its cluster. */
import type { Finding } from "../maintenance/finding.ts";
import type { SecretKeyStatus } from "../maintenance/secret-key-findings.ts";
import type { Overview } from "../records/responses.ts";
import type { WorkQueueStatus } from "../maintenance/work-findings.ts";

export interface StatusService {
  overview(): Overview;
  /** The queues of this node's background work. */
  readonly queues?: () => readonly WorkQueueStatus[];
  /** Reports the versions of QEMU and libslirp, and the sandboxes that run replaced programs. */
  readonly checkPrograms?: () => Promise<readonly Finding[]>;
  /** Checks the keys that encrypt the cluster's secrets. */
  readonly checkKeys?: () => Promise<readonly SecretKeyStatus[]>;
  /** Reports the templates that an upgrade has made private. */
  readonly checkSharing?: () => readonly Finding[];
  /** Checks the node's proxies, authorities and local ranges, and the way to the server of that URL. */
  readonly checkOutgoing?: (url?: string) => Promise<readonly Finding[]>;
  /**
   * Resolves when the overview, the cluster's view and the totals of compat include all changes.
   * With thousands of templates, their totals follow a change of a node over many turns. The wait
   * is limited to a few seconds.
   */
  readonly caughtUp?: () => Promise<unknown>;
}
