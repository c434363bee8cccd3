/** Private networks. A name has the form of `qualifiedName`, except in `join` and `leave`. */
import type { CallContext } from "../access/call-context.ts";
import type {
  CreateNetworkRequest,
  JoinNetworkRequest,
  NetworkRecord,
} from "../guest/network/private-network.ts";

export interface NetworkService {
  /** By name. @param project only those of this project */
  list(project?: string): NetworkRecord[];
  /** @throws AppError network_not_found */
  get(name: string): Promise<NetworkRecord>;
  /** @throws AppError network_already_exists, quota_exceeded, no_quorum */
  create(request: CreateNetworkRequest, context: CallContext): Promise<NetworkRecord>;
  /**
   * @param options.disconnect `CLIENT` or `CLIENT:ID`, whose sandboxes count only while their
   *   command runs
   * @param options.withSandboxes first deletes the members. Once begun, this ends by itself.
   * @throws AppError network_not_found, network_in_use
   */
  delete(
    name: string,
    context: CallContext,
    options?: { disconnect?: string | undefined; withSandboxes?: boolean | undefined },
  ): Promise<void>;
  /**
   * Adds a sandbox of this node to a network of its project.
   * @throws AppError network_not_found, network_conflict, driver_unsupported
   */
  join(
    sandbox: string,
    name: string,
    request: JoinNetworkRequest,
    context: CallContext,
  ): Promise<NetworkRecord>;
  leave(sandbox: string, name: string): Promise<void>;
  /**
   * Like the next two, this covers the networks that members connect it to, and is undone after a
   * failure. It may be repeated.
   */
  pause(name: string, context: CallContext): Promise<void>;
  resume(name: string, context: CallContext): Promise<void>;
  /** Copies the running members. @returns the new networks */
  fork(name: string, count: number, context: CallContext): Promise<NetworkRecord[]>;
}
