/** The port to the proxy that guests' redirected connections lead to. */
import { loggedRequestSchema, type EgressRules, type LoggedRequest } from "./egress.ts";
import type { HttpRule } from "./http-rule.ts";
import type { GuestNetwork } from "../driver/runtime-driver.ts";
import { z } from "zod";

export interface Authority {
  readonly certificate: string;
  /** PKCS #8 in base64. */
  readonly privateKey: string;
}

export interface OpenedSecret {
  readonly name: string;
  readonly hosts: readonly string[];
  readonly rules?: readonly HttpRule[] | undefined;
  readonly placeholders: readonly string[];
  readonly value: string;
}

/** All that the proxy knows about one guest. */
export interface ProxyPolicy extends EgressRules {
  readonly guestId: string;
  readonly network?: GuestNetwork;
  /** Those that the filter leads to the proxy; 0 for all. */
  readonly redirectedPorts?: readonly number[];
  readonly authority?: Authority;
  readonly secrets: readonly OpenedSecret[];
  /** The role use has chosen the rules, so the network rules must allow the upstream proxy too. */
  readonly isNarrowed?: boolean;
}

export interface ProxyClients {
  /** Undefined if no sandbox, build or template has that id. */
  findPolicy(guestId: string): Promise<ProxyPolicy | undefined>;
  onRequest(guestId: string, request: LoggedRequest): void;
}

export interface EgressProxy {
  serve(clients: ProxyClients): void;
  /** Resolves when the proxy listens, and has read the policy of that guest anew. */
  refresh(guestId?: string): Promise<void>;
  /** Sends nothing. @throws AppError sandbox_not_found */
  check(guestId: string, request: CheckedRequest): Promise<RequestCheck>;
  createAuthority(project: string | undefined): Promise<Authority>;
}

/** A sandbox's request, about which the proxy says what it would do. */
export const checkedRequestSchema = z.strictObject({
  method: z.string().regex(/^[A-Za-z-]{1,32}$/, "must have a method such as GET"),
  url: z
    .string()
    .max(4_096)
    .refine(
      (text) => /^https?:\/\/[^\s/?#\\]+([/?#]\S*)?$/i.test(text) && URL.canParse(text),
      "must have a URL such as https://api.example.com/v1/models",
    ),
});
export type CheckedRequest = z.infer<typeof checkedRequestSchema>;

const decisionSchema = loggedRequestSchema.pick({ rule: true, rule_text: true }).extend({
  allowed: z.boolean(),
  reason: z.string().optional().describe("why the request would fail"),
});
export type RequestDecision = z.infer<typeof decisionSchema>;

export const requestCheckSchema = decisionSchema.extend({
  secrets: z
    .array(decisionSchema.extend({ name: z.string() }))
    .describe(
      "for each secret that the request can get, the decision about the request with that " +
        "secret. If every decision is a denial, the request is denied",
    ),
});
export type RequestCheck = z.infer<typeof requestCheckSchema>;
