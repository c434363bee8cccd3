/**
 * Decides who sees the values of environment variables and annotations, and redacts them for all
 * others in every response, stream and page.
 */
import {
  AppError,
  hideValues,
  isAppError,
  type ChangeEvent,
  type Queries,
  type RenderedRequest,
  type ResolveResult,
  type SandboxRequest,
} from "../../../domain/index.ts";
import { mayChange } from "./auth.ts";
import type { AuthConfig } from "../kit/ports.ts";

type Caller = Parameters<typeof mayChange>[0];

/** Reports whether the caller may see values. This is the only place that decides it. */
export const maySeeValues = (caller: Caller, auth: AuthConfig): boolean => mayChange(caller, auth);

export type QueriesFor = (caller: Caller) => Queries;

/** Returns the queries as the caller may see their results. */
export function createQueriesFor(queries: Queries, auth: AuthConfig): QueriesFor {
  const hidden = withoutValues(queries);
  return (caller) => (maySeeValues(caller, auth) ? queries : hidden);
}

type AnyQuery = (...input: readonly unknown[]) => unknown;

const hideOf =
  (queries: Queries): Hide =>
  (value, templateId = "") =>
    hideValues(value, (id) => queries.givenValues(id), templateId);

/** Wraps every query, so that a new query redacts values as well. */
function withoutValues(queries: Queries): Queries {
  const hide = hideOf(queries);
  const templateOfJob = (id: string): string => {
    try {
      return queries.job(id).template_id;
    } catch {
      return "";
    }
  };
  const event = (one: ChangeEvent): ChangeEvent => {
    const isOfJob = one.type.startsWith("job");
    return { ...one, data: hide(one.data, isOfJob ? templateOfJob(one.subject) : one.subject) };
  };
  const special: Partial<Queries> = {
    subscribe: (listener) => queries.subscribe((one) => listener(event(one))),
    eventsSince: (id) => queries.eventsSince(id)?.map(event),
    jobLog: async (id, options) => hide(await queries.jobLog(id, options), templateOfJob(id)),
    renderRequest: (id, request) => hideRendered(hide, queries.renderRequest(id, request)),
    // Another node's message may contain a whole template.
    refusedMessages: () => queries.refusedMessages().map((one) => ({ ...one, content: "" })),
    givenValues: () => [],
  };
  return new Proxy(queries, {
    get(target, name): unknown {
      if (Object.hasOwn(special, name)) return Reflect.get(special, name);
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...input: readonly unknown[]) => {
        const about = typeof input[0] === "string" ? input[0] : "";
        const refuse = (error: unknown): never => {
          throw withoutValuesIn(queries, error, about);
        };
        try {
          const answer = (member as AnyQuery)(...input);
          return answer instanceof Promise
            ? answer.then((value: unknown) => hide(value, about), refuse)
            : hide(answer, about);
        } catch (error) {
          return refuse(error);
        }
      };
    },
  });
}

type Hide = <T>(value: T, templateId?: string) => T;

/** Returns the error without a template's values in its texts. */
export function withoutValuesIn(queries: Queries, error: unknown, templateId = ""): unknown {
  if (!isAppError(error)) return error;
  const hide = hideOf(queries);
  const message = hide(error.message, templateId);
  return new AppError(error.code, message, { meta: hide(error.meta, templateId), cause: error });
}

/** Redacts the template's values. What the caller has sent itself stays, so that it can be used. */
export const hideResolved = (
  queries: Queries,
  result: ResolveResult,
  sent: SandboxRequest,
): ResolveResult => {
  const hide = hideOf(queries);
  return { ...hide(result), request: hideMerged(hide, result.request, sent) };
};

function hideMerged(hide: Hide, merged: SandboxRequest, sent: SandboxRequest): SandboxRequest {
  const hidden = hide(merged);
  return {
    ...hidden,
    annotations: { ...hidden.annotations, ...sent.annotations },
    ...(hidden.containers === undefined
      ? {}
      : { containers: hidden.containers.map((one, index) => sent.containers?.[index] ?? one) }),
  };
}

function hideRendered(hide: Hide, rendered: RenderedRequest): RenderedRequest {
  const { api_request, merged_request, host_request } = rendered;
  const merged = hideMerged(hide, merged_request, api_request);
  const envs = merged.containers?.find((one) => one !== null)?.envs ?? [];
  return {
    ...hide(rendered),
    api_request,
    merged_request: merged,
    host_request: { ...hide(host_request), env: envs.map(({ key, value }) => `${key}=${value}`) },
  };
}
