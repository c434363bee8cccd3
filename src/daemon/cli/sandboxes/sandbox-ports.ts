import type { SandboxInfo } from "../../../domain/index.ts";

/** Describes the forwarded ports of a sandbox: `80->127.0.0.1:37231`. */
export const portsText = (one: SandboxInfo): string =>
  Object.entries(one.ports)
    .map(([guest, { host, port }]) => `${guest}->${host}:${port}`)
    .join(", ");
