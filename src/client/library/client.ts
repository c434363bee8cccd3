/** The client for users' programs. */
import { randomUUID } from "node:crypto";
import { type Client as ApiClient, createClient, findTarget } from "../api/client.ts";
import { listAll } from "../api/pages.ts";
import { createRestartRetry } from "../api/retry.ts";
import type {
  JsonRoute,
  QueryOf,
  RequestArguments,
  ResponseOf,
  Route,
} from "../api/route-types.ts";
import type * as Api from "../api/schema.ts";
import { SILENT_IO, preferAbortReason, readResponse } from "./connection.ts";
import { toNetwork } from "./network.ts";
import { runSandbox } from "./run.ts";
import { toSandbox } from "./sandbox.ts";
import { toSecret, toSecretRules } from "./secret.ts";
import { toSnapshot } from "./snapshot.ts";
import { toTemplate } from "./template.ts";
import type {
  BuildOptions,
  ClientOptions,
  Network,
  RunOptions,
  Sandbox,
  Secret,
  SecretOptions,
  Snapshot,
  Template,
} from "./types.ts";
import { BY_DAEMON, NO_OPTIONS, assertKnownOptions, withOptionChecks } from "./unknown-options.ts";
import { renameFields } from "../../domain/core.ts";

/** The fields of a start that have other names in `run`. */
const RUN_OPTIONS = { main: "", template_id: "image", source_image_ref: "image" };
const REQUEST_OPTIONS = ["params", "query", "body", "stream", "headers", "signal", "silenceMs"];

/** Keeps no connection between calls, so it needs no closing. Calls reject with an `AppError`. */
export class Client {
  readonly #options: ClientOptions;
  #api: ApiClient | undefined;

  constructor(options: ClientOptions = {}) {
    assertKnownOptions("new Client", options, ["server", "token", "tokenFile", "dataDir"]);
    this.#options = options;
  }

  /** Starts a sandbox of an image, template or snapshot, as `templatecenter run -d` does. */
  async run(image: string, options: RunOptions = {}): Promise<Sandbox> {
    const api = await this.#connect();
    const id = await runSandbox(api, image, options)
      .catch((error: unknown) => {
        throw renameFields(error, RUN_OPTIONS);
      })
      .catch(preferAbortReason(options.signal));
    return toSandbox(api, id);
  }

  async getSandbox(idOrName: string): Promise<Sandbox> {
    const { sandbox_id } = await this.call("GET /v1/sandboxes/{id}", { params: { id: idOrName } });
    return toSandbox(await this.#connect(), sandbox_id);
  }

  /** Lists the sandboxes of all nodes, unless the filter names a node. */
  async listSandboxes(
    filter: Omit<QueryOf<"GET /v1/sandboxes">, "limit" | "next_token"> = {},
  ): Promise<Api.Sandbox[]> {
    const query = { cluster: filter.node === undefined, ...filter };
    return listAll(await this.#connect(), "GET /v1/sandboxes", { query });
  }

  /** Builds a template from a folder with a Dockerfile, and resolves when it is ready. */
  async build(folder: string, options: BuildOptions = {}): Promise<Template> {
    // Programs that build nothing do not load the Dockerfile's compiler and its schemas.
    const { buildTemplate } = await import("./build.ts");
    const api = await this.#connect();
    const id = await buildTemplate(api, folder, options).catch((error: unknown) => {
      throw renameFields(error, { display_name: "name" });
    });
    return toTemplate(api, id);
  }

  /** Also takes a tag. */
  async getTemplate(idOrName: string): Promise<Template> {
    const { template_id } = await this.call("GET /v1/templates/{id}", { params: { id: idOrName } });
    return toTemplate(await this.#connect(), template_id);
  }

  /** Returns a tag to its previous template. Each further call goes further back. */
  async rollbackTag(name: string, body: Api.RollbackTagRequest = {}): Promise<Api.Tag> {
    const headers = { "idempotency-key": randomUUID() };
    return this.call("POST /v1/tags/{name}/rollback", { params: { name }, body, headers });
  }

  async getSnapshot(idOrName: string): Promise<Snapshot> {
    const { snapshot_id } = await this.call("GET /v1/snapshots/{id}", { params: { id: idOrName } });
    return toSnapshot(await this.#connect(), snapshot_id);
  }

  async listSnapshots(
    query: Omit<QueryOf<"GET /v1/snapshots">, "limit" | "next_token"> = {},
  ): Promise<Api.Snapshot[]> {
    return listAll(await this.#connect(), "GET /v1/snapshots", { query });
  }

  async createNetwork(
    name: string,
    options: Omit<Api.CreateNetworkRequest, "name"> = {},
  ): Promise<Network> {
    const network = await this.call("POST /v1/networks", { body: { ...options, name } });
    return toNetwork(await this.#connect(), network);
  }

  async getNetwork(name: string): Promise<Network> {
    const network = await this.call("GET /v1/networks/{name}", { params: { name } });
    return toNetwork(await this.#connect(), network);
  }

  async listNetworks(): Promise<Api.Network[]> {
    return (await this.call("GET /v1/networks")).items;
  }

  async createSecret(name: string, options: SecretOptions): Promise<Secret> {
    const body = { ...options, name, rules: toSecretRules(options) };
    const secret = await this.call("POST /v1/secrets", { body });
    return toSecret(await this.#connect(), secret);
  }

  async getSecret(name: string): Promise<Secret> {
    const secret = await this.call("GET /v1/secrets/{name}", { params: { name } });
    return toSecret(await this.#connect(), secret);
  }

  async listSecrets(): Promise<Api.Secret[]> {
    return (await this.call("GET /v1/secrets")).items;
  }

  /** Calls any route that responds with JSON, or with nothing. */
  async call<R extends JsonRoute>(
    route: R,
    ...request: RequestArguments<R>
  ): Promise<ResponseOf<R>> {
    const api = await this.#connect();
    return api.call(route, ...request).catch(preferAbortReason(request[0]?.signal));
  }

  /** Reads the bytes of any route's response. The request is sent when the iteration begins. */
  async *stream<R extends Route>(
    route: R,
    ...request: RequestArguments<R>
  ): AsyncIterable<Uint8Array> {
    const api = await this.#connect();
    const signal = request[0]?.signal;
    yield* readResponse(
      api,
      await api.stream(route, ...request).catch(preferAbortReason(signal)),
      signal,
    );
  }

  async #connect(): Promise<ApiClient> {
    const target = this.#api?.target ?? (await findTarget(SILENT_IO, this.#options));
    this.#api ??= createClient(target, undefined, createRestartRetry(SILENT_IO));
    return this.#api;
  }
}

withOptionChecks("client", Client.prototype, {
  run: BY_DAEMON,
  getSandbox: [1, []],
  listSandboxes: BY_DAEMON,
  build: BY_DAEMON,
  getTemplate: [1, []],
  rollbackTag: BY_DAEMON,
  getSnapshot: [1, []],
  listSnapshots: BY_DAEMON,
  createNetwork: BY_DAEMON,
  getNetwork: [1, []],
  listNetworks: NO_OPTIONS,
  createSecret: BY_DAEMON,
  getSecret: [1, []],
  listSecrets: NO_OPTIONS,
  call: [1, REQUEST_OPTIONS],
  stream: [1, REQUEST_OPTIONS],
});
