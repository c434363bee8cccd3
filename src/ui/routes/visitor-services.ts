/** Gives each visitor's pages only what that visitor may see. */
import { AsyncLocalStorage } from "node:async_hooks";
import { mapServices, type Caller, type Services } from "../../domain/index.ts";
import type { Access } from "../frame/access.ts";
import { createStreamHub, type StreamHub } from "../live/stream.ts";

export interface VisitorServices {
  /** Within `serve`, the services of that visitor. */
  readonly services: Services;
  serve<T>(access: Access, work: () => Promise<T>): Promise<T>;
  /** Streams are written after their request, so each kind of visitor has a hub of its own. */
  hubFor(access: Access): StreamHub;
  close(): void;
}

type Dependencies = Parameters<typeof createStreamHub>[0] & {
  readonly servicesFor?: (visitor: Caller | undefined) => Services;
};

export function createVisitorServices(deps: Dependencies): VisitorServices {
  const visitor = new AsyncLocalStorage<Services>();
  const hubs = new Map<Services, StreamHub>();
  const servicesFor = ({ required, caller }: Access): Services =>
    required ? (deps.servicesFor?.(caller) ?? deps.services) : deps.services;
  return {
    services: mapServices(deps.services, (noun, name) =>
      Reflect.get((visitor.getStore() ?? deps.services)[noun], name),
    ),
    serve: (access, work) => visitor.run(servicesFor(access), work),
    hubFor(access) {
      const services = servicesFor(access);
      for (const [other, hub] of hubs) {
        // Visitors come and go, and each hub listens to all events.
        if (other === services || hub.readers > 0) continue;
        hub.close();
        hubs.delete(other);
      }
      const hub = hubs.get(services) ?? createStreamHub({ ...deps, services });
      hubs.set(services, hub);
      return hub;
    },
    close() {
      for (const hub of hubs.values()) hub.close();
    },
  };
}
