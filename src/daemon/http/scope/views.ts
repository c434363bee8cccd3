/** Chooses what a caller's handlers get instead of the real services. */
import { reaches, type Caller, type Services } from "../../../domain/index.ts";
import { bound } from "../kit/callers.ts";
import type { AppContext, RouteDeps, ServicesFor } from "../kit/ports.ts";
import { createProjectServices } from "./project-services.ts";
import { projectUploads } from "./project-uploads.ts";
import { projectWebhooks } from "./project-webhooks.ts";
import { withoutValues } from "./redaction.ts";

const MAX_VIEWS = 1_000;

/** Callers who see the same get the same object, by which caches tell them apart. */
export function createServicesFor(services: Services): ServicesFor {
  const views = new Map<string, Services>();
  const cached = (key: string, create: () => Services): Services => {
    const view = views.get(key) ?? create();
    views.set(key, view);
    bound(views, MAX_VIEWS);
    return view;
  };
  const inProject = (key: string, caller: Caller | undefined, create: () => Services) => {
    const project = caller?.project;
    if (project === undefined) return cached(key, create);
    return cached(`${key} ${project}`, () => createProjectServices(create(), project));
  };
  // This is the only place that decides who sees the values of variables and annotations.
  return (caller) => {
    if (!reaches(caller?.role, "use")) {
      return inProject("no values", caller, () => withoutValues(services));
    }
    if (caller?.role !== "use") return inProject("all values", caller, () => services);
    const showsValues = (id: string) => services.templates.showsValues(id, caller);
    const key = `values of ${caller.token_id ?? caller.actor}`;
    return inProject(key, caller, () => withoutValues(services, showsValues));
  };
}

/** Limits the dependencies that reach stored objects to what the request's caller may see. */
export function scopeDeps<Deps extends RouteDeps>(deps: Deps, c: AppContext): Deps {
  const caller = c.get("caller");
  const services = deps.servicesFor(caller);
  const { project } = caller;
  if (project === undefined) return services === deps.services ? deps : { ...deps, services };
  return {
    ...deps,
    services,
    uploads: deps.uploads && projectUploads(deps.uploads, project),
    webhooks: deps.webhooks && projectWebhooks(deps.webhooks, project),
    backups: undefined,
    bucket: undefined,
    debugReport: undefined,
  };
}
