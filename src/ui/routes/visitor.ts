/** Makes the `Visitor` of a request. */
import { AppError, isErrorCode, type Caller } from "../../domain/index.ts";
import type { Visitor } from "../frame/visitor.ts";
import type { UiContext, UiDependencies } from "./context.ts";

/** The visitor as the API knows callers. Without tokens, only admins reach the page. */
export function identifyVisitor(c: UiContext): { readonly caller: Caller; readonly from: string } {
  const { required, caller } = c.get("access");
  const known: Caller = required
    ? (caller ?? { actor: "anonymous" })
    : { actor: `page:${c.get("session").id.slice(0, 8)}`, role: "admin" };
  return { caller: known, from: c.get("from") ?? "" };
}

async function toError(response: Response): Promise<AppError> {
  const { code, detail, ...meta } = (await response.json()) as { code: string; detail: string };
  return new AppError(isErrorCode(code) ? code : "internal", detail, { meta });
}

export function createVisitor(deps: UiDependencies, c: UiContext): Visitor {
  const { caller, from } = identifyVisitor(c);
  const send: Visitor["send"] = async (request, options) => {
    const response = await deps.api.send(request, { caller, from, ...options });
    if (!response.ok) throw await toError(response);
    return response;
  };
  return {
    caller,
    services: deps.servicesFor(caller),
    now: deps.clock.now(),
    clock: deps.clock,
    isUpdate: c.env?.update !== undefined,
    may: (route) => deps.api.findMissingRole(caller, route) === undefined,
    send,
    async call<Result>(...call: Parameters<Visitor["send"]>) {
      const text = await (await send(...call)).text();
      return (text === "" ? undefined : JSON.parse(text)) as Result;
    },
  };
}
