/**
 * Lets the requests for one name of an access token or a project take turns in the whole cluster.
 * A quorum alone does not decide between them: a token's record has the token's id as its key, and
 * a project has no id by which a request could tell its own write from another's.
 */
import { z } from "zod";
import type { NodeDeps } from "../deps/node-deps.ts";
import { Claims, claimantSchema, type ClaimDeps } from "../inventory/claims.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";

const kindSchema = z.enum(["access token", "project"]);

const PROTOCOL = defineProtocol({
  id: "names",
  subject: "a claim of a name",
  methods: {
    claim: {
      request: z.object({ kind: kindSchema, name: z.string().max(1_024) }),
      response: z.looseObject({ holders: z.array(claimantSchema) }),
    },
  },
});

/** Runs the work when this node knows the results of all earlier requests for the name. */
export type WithName = <T>(
  kind: z.infer<typeof kindSchema>,
  name: string,
  work: () => Promise<T>,
) => Promise<T>;

export function createNameTurns(deps: ClaimDeps & NodeDeps<"transport" | "catchUp">): WithName {
  const { transport, members, catchUp } = deps;
  const claims = {
    "access token": new Claims(deps, "access token"),
    project: new Claims(deps, "project"),
  };
  serveRpc(transport, PROTOCOL, {
    claim: ({ kind, name }, peer) => ({
      holders: claims[kind].respond([name], members.findNode(peer) ?? peer),
    }),
  });
  const client = createRpcClient(deps, PROTOCOL);
  return (kind, name, work) => {
    const send = async (to: string) => (await client.call(to, "claim", { kind, name })).holders;
    return claims[kind].hold({ keys: [name], send }, () => catchUp().then(work));
  };
}
