/** Decides which sandboxes an MCP server uses, so that its agent harms no other work. */
import { randomBytes } from "node:crypto";
import { AppError, type ManagingClient, type SandboxInfo, readOwner } from "../../domain/index.ts";

const MCP_CLIENT = "mcp";
/** The daemon gives this label to the sandboxes of all servers, and users may give it to others. */
export const MCP_LABEL = "templatecenter.mcp";

export interface ServerIdentity {
  readonly id: string;
  /** The user has chosen the id, so a later server can have the same id. */
  readonly isNamed: boolean;
}

export const createIdentity = (name: string | undefined): ServerIdentity => ({
  id: name ?? randomBytes(12).toString("hex"),
  isNamed: name !== undefined,
});

type Owned = Pick<SandboxInfo, "owner" | "labels">;

/** A random id would hide a kept sandbox from all later servers. */
export const chooseOwner = ({ id, isNamed }: ServerIdentity, isKept: boolean): ManagingClient =>
  isKept && !isNamed ? { client: MCP_CLIENT } : { client: MCP_CLIENT, id };

/** Servers without a name share the kept sandboxes, and those that a user has labelled for them. */
export function mayUse({ id, isNamed }: ServerIdentity, sandbox: Owned): boolean {
  const owner = readOwner(sandbox);
  if (owner?.client !== MCP_CLIENT) return !isNamed && MCP_LABEL in sandbox.labels;
  return owner.id === undefined ? !isNamed : owner.id === id;
}

/** @throws AppError forbidden */
export function assertMayUse(server: ServerIdentity, sandbox: Owned, name: string): void {
  if (mayUse(server, sandbox)) return;
  const why =
    readOwner(sandbox)?.client === MCP_CLIENT || MCP_LABEL in sandbox.labels
      ? "belongs to another MCP server"
      : `was not made for agents: it lacks the label ${MCP_LABEL}`;
  throw new AppError("forbidden", `sandbox ${name} ${why}`);
}
