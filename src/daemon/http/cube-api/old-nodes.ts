/**
 * Serves CubeAPI's requests for sandboxes and volumes on a node of 0.2.0, which has no `/cubeapi`.
 * They become requests to its `/e2b` and `/v1`. It gets no timeout, because it would end the
 * sandbox even while that is in use.
 */
import { AppError, NO_IDLE_TIMEOUTS, hasFeature, isAppError } from "../../../domain/index.ts";
import { NO_END } from "../e2b/views.ts";
import { callNode } from "../forward/call-node.ts";
import type { ServeOnOldNode } from "../forward/relay.ts";
import { boundBody, readBodyText } from "../kit/body.ts";
import { CUBE_API_BASE, E2B_BASE, type AppContext, type AppDeps } from "../kit/ports.ts";
import { json } from "../kit/response.ts";
import { routePattern } from "../middleware/metrics.ts";
import { isForCubeApi } from "./cube-api.ts";
import {
  alreadyRunningError,
  readRefresh,
  readResume,
  readTimeout,
  type WantedTimeout,
} from "./timeout-requests.ts";

type Deps = Pick<AppDeps, "relay" | "services">;
type SandboxView = Record<string, unknown>;

/** A request for a sandbox or volume of an old node. */
class OldNodeRequest {
  readonly #deps: Deps;
  readonly #c: AppContext;
  readonly #nodeId: string;
  /** The sandbox, as the path of the request names it. */
  readonly #id: string;

  constructor(deps: Deps, c: AppContext, nodeId: string) {
    this.#deps = deps;
    this.#c = c;
    this.#nodeId = nodeId;
    this.#id = /\/sandboxes\/([^/]+)/.exec(new URL(c.req.url).pathname)?.[1] ?? "";
  }

  async serve(): Promise<Response> {
    const c = this.#c;
    await boundBody(c);
    switch (`${c.req.method} ${routePattern(c).replace(CUBE_API_BASE, "")}`) {
      case "GET /sandboxes/{id}":
        return this.#info();
      case "POST /sandboxes/{id}/connect":
        return this.#resume("connect");
      case "POST /sandboxes/{id}/resume":
        return this.#resume("resume");
      case "POST /sandboxes/{id}/timeout":
        return this.#changeTimeout(await readTimeout(c));
      case "POST /sandboxes/{id}/refreshes":
        return this.#changeTimeout(await readRefresh(c));
      default: {
        const { pathname, search } = new URL(c.req.url);
        const path = pathname.replace(CUBE_API_BASE, E2B_BASE) + search;
        return this.#call(c.req.method, path, (await readBodyText(c)) || undefined);
      }
    }
  }

  #call(method: string, path: string, body?: string): Promise<Response> {
    return callNode(this.#deps, this.#c, { nodeId: this.#nodeId, method, path, body });
  }

  /** Sends a request to `/v1`. @returns the error response in CubeAPI's form, if it has failed */
  async #change(method: string, action: string, body: object): Promise<Response | undefined> {
    const path = `/v1/sandboxes/${this.#id}/${action}`;
    const response = await this.#call(method, path, JSON.stringify(body));
    if (response.ok) return undefined;
    const { code, detail } = (await response.json()) as { code?: string; detail?: string };
    return json({ code: response.status, message: detail, error_code: code }, response.status);
  }

  async #info(): Promise<Response> {
    const response = await this.#call("GET", `${E2B_BASE}/sandboxes/${this.#id}`);
    if (!response.ok) return response;
    const { endAt, ...view } = (await response.json()) as SandboxView;
    return json(endAt === NO_END || view["state"] === "paused" ? view : { ...view, endAt });
  }

  /** @throws AppError driver_unsupported for an idle timeout */
  #assertOffered(timeoutS: WantedTimeout): void {
    if (typeof timeoutS !== "number") return;
    const what = `node ${this.#nodeId} ${NO_IDLE_TIMEOUTS}: upgrade it, or move sandbox ${this.#id}`;
    throw new AppError("driver_unsupported", what);
  }

  async #changeTimeout(timeoutS: WantedTimeout): Promise<Response> {
    const found = await this.#info();
    if (!found.ok) return found;
    this.#assertOffered(timeoutS);
    const failure =
      timeoutS === null ? await this.#change("PUT", "timeout", { timeout_s: null }) : undefined;
    return failure ?? new Response(null, { status: 204 });
  }

  /** E2B's `connect` would give a paused sandbox a timeout, so `/v1` resumes it first. */
  async #resume(name: "connect" | "resume"): Promise<Response> {
    const timeoutS = await readResume(this.#c);
    const found = await this.#info();
    if (!found.ok) return found;
    if (((await found.json()) as SandboxView)["state"] === "paused") {
      const changed = await this.#changeTimeout(timeoutS);
      const failure = changed.ok ? await this.#change("POST", "resume", {}) : changed;
      if (failure !== undefined) return failure;
    } else if (name === "resume") throw alreadyRunningError(this.#id);
    // For a running sandbox, this timeout changes nothing.
    const path = `${E2B_BASE}/sandboxes/${this.#id}/connect`;
    const response = await this.#call("POST", path, JSON.stringify({ timeout: 1 }));
    return response.ok ? json(await response.json(), name === "resume" ? 201 : 200) : response;
  }
}

/** Undefined until the node's fact has arrived. */
function findNode({ services }: Deps, nodeId: string) {
  try {
    return services.nodes.get(nodeId);
  } catch (error) {
    if (isAppError(error, "node_not_found")) return undefined;
    throw error;
  }
}

export const createServeOnOldNode =
  (deps: Deps): ServeOnOldNode =>
  (c, nodeId) => {
    if (!isForCubeApi(c)) return undefined;
    const node = findNode(deps, nodeId);
    if (node === undefined || hasFeature(node, "cube_api")) return undefined;
    return new OldNodeRequest(deps, c, nodeId).serve();
  };
