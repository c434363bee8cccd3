/** Finds the sandbox that a page is about, and whether its visitor may work in it. */
import { type SandboxInfo, mayWorkIn } from "../../domain/index.ts";
import { SANDBOX } from "../actions/sandboxes.ts";
import { html, type Html } from "../frame/html.ts";
import type { UiContext } from "./context.ts";

/** Finds a sandbox of any node, also one that has ended. @throws AppError sandbox_not_found */
export const fetchSandbox = async (c: UiContext): Promise<SandboxInfo> =>
  SANDBOX.find(c.get("visitor"), c.req.param("id") ?? "", {});

/** The reason why the visitor may not work in the sandbox; undefined if that is allowed. */
export function describeDenial(c: UiContext, box: SandboxInfo): Html | undefined {
  const visitor = c.get("visitor");
  if (!visitor.may("POST /v1/sandboxes/{id}/processes"))
    return html`<p class="dim">This needs the role use.</p>`;
  if (mayWorkIn(visitor.caller, box)) return undefined;
  return html`<p class="dim">
    ${visitor.caller.actor} did not start this sandbox. Working in it needs the role write.
  </p>`;
}
