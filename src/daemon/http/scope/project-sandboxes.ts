/** Sandboxes, volumes, networks and secrets as a project sees them. */
import {
  type NetworkService,
  type RunSandboxRequest,
  type SandboxService,
  type SecretService,
  type VolumeService,
  maySee,
  invalidField,
} from "../../../domain/index.ts";
import type { ProjectScope } from "./project-scope.ts";

/** @throws AppError invalid_request, template_not_found */
function scopeRun<T extends RunSandboxRequest>(scope: ProjectScope, request: T): T {
  // Ids are unique in the cluster, so a chosen one would show whether another project has it.
  if (request.sandbox_id !== undefined) {
    throw invalidField("/sandbox_id", "must be left out: a project chooses only names");
  }
  return { ...request, template_id: scope.templateOrSnapshotId(request.template_id) };
}

export function projectSandboxes(scope: ProjectScope): Partial<SandboxService> {
  const { project } = scope;
  const { sandboxes } = scope.services;
  const own = (idOrName: string): string => scope.sandbox(idOrName).sandbox_id;
  return {
    listLocal: (idOrName) =>
      sandboxes.listLocal(idOrName).filter((sandbox) => maySee(scope, sandbox)),
    list: (filter) => sandboxes.list({ ...filter, project }),
    listSummaries: (filter) => sandboxes.listSummaries({ ...filter, project }),
    get: (idOrName, options) => scope.sandbox(idOrName, options),
    stats: async (id) => sandboxes.stats(own(id)),
    run: async (request, ...rest) => sandboxes.run(scopeRun(scope, request), ...rest),
    start: async (id, ...rest) => sandboxes.start(own(id), ...rest),
    stop: async (id, ...rest) => sandboxes.stop(own(id), ...rest),
    delete: async (id, ...rest) =>
      sandboxes.delete(scope.sandbox(id, { unreachable: true }).sandbox_id, ...rest),
    awaitCleanup: async (id) => sandboxes.awaitCleanup(scope.sandbox(id, { all: true }).sandbox_id),
    pause: async (id, ...rest) => sandboxes.pause(own(id), ...rest),
    resume: async (id, ...rest) => sandboxes.resume(own(id), ...rest),
    fork: async (id, ...rest) => sandboxes.fork(own(id), ...rest),
    resize: async (id, ...rest) => sandboxes.resize(own(id), ...rest),
    move: async (id, ...rest) => sandboxes.move(own(id), ...rest),
    changeSettings: async (id, ...rest) => sandboxes.changeSettings(own(id), ...rest),
    setTimeout: async (id, ...rest) => sandboxes.setTimeout(own(id), ...rest),
    setDeleteAfter: async (id, ...rest) => sandboxes.setDeleteAfter(own(id), ...rest),
    setEgress: async (id, ...rest) => sandboxes.setEgress(own(id), ...rest),
    changeEgress: async (id, ...rest) => sandboxes.changeEgress(own(id), ...rest),
    checkRequest: async (id, ...rest) => sandboxes.checkRequest(own(id), ...rest),
    listRequests: async (id) => sandboxes.listRequests(scope.sandbox(id, { all: true }).sandbox_id),
    setNetwork: async (id, ...rest) => sandboxes.setNetwork(own(id), ...rest),
  };
}

export function projectVolumes(scope: ProjectScope): Partial<VolumeService> {
  const { reference: own } = scope;
  const { volumes } = scope.services;
  return {
    list: () => volumes.list(scope.project),
    get: (name) => volumes.get(own(name)),
    create: (request, context) => volumes.create(request, context),
    move: (name, ...rest) => volumes.move(own(name), ...rest),
    resize: (name, ...rest) => volumes.resize(own(name), ...rest),
    createSnapshot: (name, ...rest) => volumes.createSnapshot(own(name), ...rest),
    deleteSnapshot: (name, ...rest) => volumes.deleteSnapshot(own(name), ...rest),
    setCopies: (name, ...rest) => volumes.setCopies(own(name), ...rest),
    rollback: (name, ...rest) => volumes.rollback(own(name), ...rest),
    delete: (name, ...rest) => volumes.delete(own(name), ...rest),
  };
}

export function projectNetworks(scope: ProjectScope): NetworkService {
  const { reference: own } = scope;
  const { networks } = scope.services;
  return {
    list: () => networks.list(scope.project),
    get: (name) => networks.get(own(name)),
    create: (request, context) => networks.create(request, context),
    delete: (name, ...rest) => networks.delete(own(name), ...rest),
    join: async (id, ...rest) => networks.join(scope.sandbox(id).sandbox_id, ...rest),
    leave: async (id, name) => networks.leave(scope.sandbox(id).sandbox_id, name),
    pause: (name, context) => networks.pause(own(name), context),
    resume: (name, context) => networks.resume(own(name), context),
    fork: (name, ...rest) => networks.fork(own(name), ...rest),
  };
}

export function projectSecrets(scope: ProjectScope): SecretService {
  const { reference: own } = scope;
  const { secrets } = scope.services;
  return {
    list: () => secrets.list(scope.project),
    get: (name) => secrets.get(own(name)),
    listUsers: (name) => secrets.listUsers(own(name)),
    create: (request, context) => secrets.create(request, context),
    update: (name, request) => secrets.update(own(name), request),
    delete: (name) => secrets.delete(own(name)),
  };
}
