/**
 * Redacts the values of environment variables and annotations in every response, stream and page.
 */
import {
  AppError,
  redactValues,
  isAppError,
  mapServices,
  type ChangeEvent,
  type Services,
  type RenderedRequest,
  type SandboxRequest,
} from "../../../domain/index.ts";

type AnyMethod = (...input: readonly unknown[]) => unknown;

/**
 * Wraps every method, so that a new query redacts values as well.
 * @param showsValues names the exceptions, for a caller who runs sandboxes
 */
export function withoutValues(
  services: Services,
  showsValues?: (templateId: string) => boolean,
): Services {
  const hide: Hide = (value, templateId = "") =>
    redactValues(value, (id) => services.templates.givenValues(id), templateId, showsValues);
  const templateOfJob = (id: string): string => {
    try {
      return services.jobs.get(id).template_id;
    } catch {
      return "";
    }
  };
  const event = (event: ChangeEvent): ChangeEvent => {
    const isOfJob = event.type.startsWith("job");
    return {
      ...event,
      data: hide(event.data, isOfJob ? templateOfJob(event.subject) : event.subject),
    };
  };
  const { templates, jobs, artifacts, bundles, cluster, events } = services;
  const special: { [Noun in keyof Services]?: Partial<Services[Noun]> } = {
    templates: {
      renderRequest(id, request) {
        const rendered = templates.renderRequest(id, request);
        return showsValues?.(id) === true
          ? rendered
          : hideRendered((item) => hide(item, id), rendered);
      },
      givenValues: () => [],
      resolve(request) {
        try {
          const result = templates.resolve(request);
          if (showsValues?.(result.template_id) === true) return result;
          // What the caller has sent itself stays, so that it can be used.
          return { ...hide(result), request: hideMerged(hide, result.request, request) };
        } catch (error) {
          throw hideInError(hide, error, request.template_id);
        }
      },
    },
    jobs: { log: async (id, options) => hide(await jobs.log(id, options), templateOfJob(id)) },
    // The page reads only names and an order from summaries, and searching all of them is slow.
    sandboxes: { listSummaries: (filter) => services.sandboxes.listSummaries(filter) },
    // Streams of files cannot be redacted. Their routes check the caller.
    artifacts: { open: (...input) => artifacts.open(...input) },
    bundles: { export: (...input) => bundles.export(...input) },
    cluster: {
      // Another node's message may contain a whole template.
      refusedMessages: () =>
        cluster.refusedMessages().map((message) => ({ ...message, content: "" })),
    },
    events: {
      subscribe: (listener) => events.subscribe((raw) => listener(event(raw))),
      since: (id, project) => events.since(id, project)?.map(event),
    },
  };
  const redacting =
    (service: object, method: AnyMethod): AnyMethod =>
    (...input) => {
      const about = typeof input[0] === "string" ? input[0] : "";
      const reject = (error: unknown): never => {
        throw hideInError(hide, error, about);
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
    // They have no values, and the starts and lists of their users should not pay for the search.
    if (noun === "sandboxes" && showsValues !== undefined) return member;
    return typeof member === "function" ? redacting(services[noun], member as AnyMethod) : member;
  });
}

type Hide = <T>(value: T, templateId?: string) => T;

/** Returns the error without a template's values in its texts. */
function hideInError(hide: Hide, error: unknown, templateId = ""): unknown {
  if (!isAppError(error)) return error;
  const message = hide(error.message, templateId);
  return new AppError(error.code, message, { meta: hide(error.meta, templateId), cause: error });
}

function hideMerged(hide: Hide, merged: SandboxRequest, sent: SandboxRequest): SandboxRequest {
  const redacted = hide(merged);
  return {
    ...redacted,
    annotations: { ...redacted.annotations, ...sent.annotations },
    ...(redacted.containers === undefined
      ? {}
      : {
          containers: redacted.containers.map(
            (container, index) => sent.containers?.[index] ?? container,
          ),
        }),
  };
}

function hideRendered(hide: Hide, rendered: RenderedRequest): RenderedRequest {
  const { api_request, merged_request, host_request } = rendered;
  const merged = hideMerged(hide, merged_request, api_request);
  const envs = merged.containers?.find((container) => container !== null)?.envs ?? [];
  return {
    ...hide(rendered),
    api_request,
    merged_request: merged,
    host_request: { ...hide(host_request), env: envs.map(({ key, value }) => `${key}=${value}`) },
  };
}
