/** A request to one sandbox. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { SandboxInfo } from "../../../domain/index.ts";
import type { CallAudit } from "./call-audit.ts";

export interface EnvdCall {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly sandbox: SandboxInfo;
  readonly url: URL;
  readonly audit: CallAudit;
  /** Records the sandbox's first response in its trace. May be called more than once. */
  readonly onResponse?: () => void;
}
