/** Describes a caller to the member to which a request is forwarded. */
import { z } from "zod";
import { AppError, ROLES, type Caller } from "../../../domain/index.ts";
import { CALLER_HEADER, type AppContext } from "./ports.ts";

/** A role that this node does not know counts as no role. */
const roleSchema = z.enum(ROLES).optional().catch(undefined);

const schema = z.looseObject({
  actor: z.string(),
  role: roleSchema,
  /** Has the role of a project's caller, who then has none at a member that ignores projects. */
  project: z.object({ name: z.string(), role: roleSchema }).optional(),
  token_id: z.string().optional(),
  templates: z.array(z.string()).optional(),
  from: z.string(),
  via: z.string(),
});

export interface ForwardedCaller {
  readonly caller: Caller;
  /** Address from which the caller has reached the other member. */
  readonly from: string;
  /** Node id of the other member. */
  readonly via: string;
}

export const callerHeader = ({ caller, from, via }: ForwardedCaller): string => {
  const { actor, role, project, token_id, templates } = caller;
  const rights = project === undefined ? { role } : { project: { name: project, role } };
  const said = { actor, ...rights, token_id, templates, from, via };
  return Buffer.from(JSON.stringify(said)).toString("base64url");
};

/** @throws AppError wire_invalid */
export const forwardedCaller = (c: AppContext): ForwardedCaller =>
  parseForwardedCaller(c.req.header(CALLER_HEADER) ?? "");

/** @throws AppError wire_invalid */
export function parseForwardedCaller(header: string): ForwardedCaller {
  try {
    const text = Buffer.from(header, "base64url").toString();
    const { from, via, actor, role, project, token_id, templates } = schema.parse(JSON.parse(text));
    const limits = templates === undefined ? {} : { templates };
    const rights = project === undefined ? { role } : { role: project.role, project: project.name };
    return { caller: { actor, ...rights, token_id, ...limits }, from, via };
  } catch (cause) {
    throw new AppError("wire_invalid", "a member has passed on a request without its caller", {
      cause,
    });
  }
}
