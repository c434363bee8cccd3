/**
 * Decides who sees the values of environment variables and annotations, and redacts them for all
 * others in every response, stream and page.
 */
import {
  AppError,
  redactValues,
  isAppError,
  mapServices,
  type ChangeEvent,
  type Services,
  type RenderedRequest,
  type ResolveResult,
  type SandboxRequest,
} from "../../../domain/index.ts";
import { mayChange } from "./auth.ts";
import type { AuthConfig } from "../kit/ports.ts";

type Caller = Parameters<typeof mayChange>[0];

/** Reports whether the caller may see values. This is the only place that decides it. */
export const maySeeValues = (caller: Caller, auth: AuthConfig): boolean => mayChange(caller, auth);

export type ServicesFor = (caller: Caller) => Services;

/** Returns the services as the caller may see their results. */
export function createServicesFor(services: Services, auth: AuthConfig): ServicesFor {
  const redacted = withoutValues(services);
  return (caller) => (maySeeValues(caller, auth) ? services : redacted);
}

type AnyMethod = (...input: readonly unknown[]) => unknown;

const createRedactor =
  (services: Services): Hide =>
  (value, templateId = "") =>
    redactValues(value, (id) => services.templates.givenValues(id), templateId);

/** Wraps every method, so that a new query redacts values as well. */
function withoutValues(services: Services): Services {
  const hide = createRedactor(services);
  const templateOfJob = (id: string): string => {
    try {
      return services.jobs.get(id).template_id;
    } catch {
      return "";
    }
  };
  const event = (one: ChangeEvent): ChangeEvent => {
    const isOfJob = one.type.startsWith("job");
    return { ...one, data: hide(one.data, isOfJob ? templateOfJob(one.subject) : one.subject) };
  };
  const { templates, jobs, artifacts, bundles, cluster, events } = services;
  const special: { [Noun in keyof Services]?: Partial<Services[Noun]> } = {
    templates: {
      renderRequest: (id, request) => hideRendered(hide, templates.renderRequest(id, request)),
      givenValues: () => [],
      // Its route calls `redactResolved`, which needs the values that the caller has sent.
      resolve: (request) => templates.resolve(request),
    },
    jobs: { log: async (id, options) => hide(await jobs.log(id, options), templateOfJob(id)) },
    // Streams of files cannot be redacted. Their routes check the caller.
    artifacts: { open: (...input) => artifacts.open(...input) },
    bundles: { export: (...input) => bundles.export(...input) },
    cluster: {
      // Another node's message may contain a whole template.
      refusedMessages: () => cluster.refusedMessages().map((one) => ({ ...one, content: "" })),
    },
    events: {
      subscribe: (listener) => events.subscribe((one) => listener(event(one))),
      since: (id) => events.since(id)?.map(event),
    },
  };
  const redacting =
    (service: object, method: AnyMethod): AnyMethod =>
    (...input) => {
      const about = typeof input[0] === "string" ? input[0] : "";
      const reject = (error: unknown): never => {
        throw withoutValuesIn(services, error, about);
      };
      try {
        const result = method.apply(service, [...input]);
        return result instanceof Promise
          ? result.then((value: unknown) => hide(value, about), reject)
          : hide(result, about);
      } catch (error) {
        return reject(error);
      }
    };
  return mapServices(services, (noun, name) => {
    const own: object = special[noun] ?? {};
    if (Object.hasOwn(own, name)) return Reflect.get(own, name);
    const member: unknown = Reflect.get(services[noun], name);
    return typeof member === "function" ? redacting(services[noun], member as AnyMethod) : member;
  });
}

type Hide = <T>(value: T, templateId?: string) => T;

/** Returns the error without a template's values in its texts. */
export function withoutValuesIn(services: Services, error: unknown, templateId = ""): unknown {
  if (!isAppError(error)) return error;
  const hide = createRedactor(services);
  const message = hide(error.message, templateId);
  return new AppError(error.code, message, { meta: hide(error.meta, templateId), cause: error });
}

/** Redacts the template's values. What the caller has sent itself stays, so that it can be used. */
export const redactResolved = (
  services: Services,
  result: ResolveResult,
  sent: SandboxRequest,
): ResolveResult => {
  const hide = createRedactor(services);
  return { ...hide(result), request: hideMerged(hide, result.request, sent) };
};

function hideMerged(hide: Hide, merged: SandboxRequest, sent: SandboxRequest): SandboxRequest {
  const redacted = hide(merged);
  return {
    ...redacted,
    annotations: { ...redacted.annotations, ...sent.annotations },
    ...(redacted.containers === undefined
      ? {}
      : { containers: redacted.containers.map((one, index) => sent.containers?.[index] ?? one) }),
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
