/** What the owner of an MCP server has chosen. */
import type { HostFolder } from "../folders/host-folder.ts";
import type { SandboxPolicy } from "../sandboxes/policy.ts";

export interface McpOptions {
  readonly image: string;
  /** False if `image` is the command's default. */
  readonly isImageChosen: boolean;
  readonly keep?: boolean;
  readonly name?: string;
  readonly folders: readonly HostFolder[];
  readonly policy: SandboxPolicy;
  /** Seconds without a renewal after which a sandbox is paused. */
  readonly pauseAfter: number;
  /** Seconds after which a paused sandbox, or an unused snapshot, is deleted. */
  readonly deleteAfter: number;
}
