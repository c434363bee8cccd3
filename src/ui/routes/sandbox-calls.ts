/** Calls the sandbox API on behalf of the page's visitor. */
import { AppError, isErrorCode, mayWorkIn, reaches } from "../../domain/index.ts";
import type { SandboxInfo } from "../../domain/index.ts";
import { SANDBOX } from "../actions/sandboxes.ts";
import { html, type Html } from "../frame/html.ts";
import { identifyVisitor } from "./visitor.ts";
import type { SandboxApi, Ui, UiContext } from "./context.ts";

type Call = Omit<Parameters<SandboxApi["send"]>[1], "caller" | "from">;

/** @throws AppError of the API */
async function refuse(response: Response): Promise<never> {
  const { code, detail } = (await response.json().catch(() => ({}))) as Record<string, unknown>;
  const known = typeof code === "string" && isErrorCode(code) ? code : "internal";
  throw new AppError(known, typeof detail === "string" ? detail : undefined);
}

/** Sends a request to the sandbox's node. @throws AppError of the API */
export async function callApi(ui: Ui, c: UiContext, id: string, call: Call): Promise<Response> {
  const response = await ui.sandboxApi.send(id, { ...identifyVisitor(c), ...call });
  if (!response.ok) return refuse(response);
  c.set("passedOn", true);
  return response;
}

/** Finds a sandbox of any node, also one that has ended. @throws AppError sandbox_not_found */
export const fetchSandbox = async (c: UiContext): Promise<SandboxInfo> =>
  SANDBOX.find(c.get("visitor"), c.req.param("id") ?? "", {});

/** The reason why the visitor may not work in the sandbox; undefined if that is allowed. */
export function describeDenial(c: UiContext, box: SandboxInfo): Html | undefined {
  const { required, caller } = c.get("access");
  if (!required) return undefined;
  if (caller !== undefined && reaches(caller.role, "use")) {
    if (mayWorkIn(caller, box)) return undefined;
    return html`<p class="dim">
      ${caller.actor} did not start this sandbox. Working in it needs the role write.
    </p>`;
  }
  return html`<p class="dim">This needs the role use.</p>`;
}
