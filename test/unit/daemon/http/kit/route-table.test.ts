/** Tests what routes declare, and that listeners and middleware act on the declarations. */
import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { Hono } from "hono";
import { expect, test } from "vitest";
import { CUBE_API_ROUTES } from "../../../../../src/daemon/http/cube-api/cube-api.ts";
import { CUBE_ROUTES } from "../../../../../src/daemon/http/cube/cube.ts";
import type { CubeRoute } from "../../../../../src/daemon/http/cube/route.ts";
import { E2B_ROUTES } from "../../../../../src/daemon/http/e2b/e2b.ts";
import type { E2bRoute } from "../../../../../src/daemon/http/e2b/route.ts";
import type { AppDeps, AppEnv } from "../../../../../src/daemon/http/kit/ports.ts";
import {
  OPEN,
  addRoute,
  createFindPolicy,
  type RouteDefinition,
} from "../../../../../src/daemon/http/kit/route-table.ts";
import { route } from "../../../../../src/daemon/http/kit/route.ts";
import { ROUTES } from "../../../../../src/daemon/http/v1/all.ts";
import { AppError, type AccessToken } from "../../../../../src/domain/index.ts";
import { aNode, aSandbox } from "../../../../support/fake-http-service.ts";
import { httpFixture } from "../../../../support/http-app.ts";
import { OPEN_ROUTES } from "../../../../support/served-routes.ts";

const ALL: readonly RouteDefinition[] = [
  ...ROUTES.map(({ spec }) => spec),
  ...E2B_ROUTES.map((e2b) => ({ ...e2b, path: `/e2b${e2b.path}` })),
  ...CUBE_API_ROUTES.map((cube) => ({ ...cube, path: `/cubeapi${cube.path}` })),
  ...CUBE_ROUTES,
];
const label = ({ method, path }: RouteDefinition) => `${method.toUpperCase()} ${path}`;
const select = (wanted: (route: RouteDefinition) => boolean) =>
  ALL.filter(wanted).map(label).sort();
const handle = () => new Response();

test("a route without role, target or ownership does not compile, in any dialect", () => {
  const at = { method: "post", path: "/sandboxes/{id}/x", handle } as const;
  const v1 = { ...at, summary: "", tag: "", responses: {} };
  const e2b = (definition: E2bRoute) => definition;
  const cube = (definition: CubeRoute) => definition;
  const complete = { role: "use", target: "sandbox", ownership: "sandbox" } as const;
  const { role, target, ownership } = complete;

  // @ts-expect-error the role is missing
  route({ ...v1, target, ownership }, handle);
  // @ts-expect-error the target is missing
  route({ ...v1, role, ownership }, handle);
  // @ts-expect-error the ownership is missing
  route({ ...v1, role, target }, handle);
  // @ts-expect-error the role is missing
  e2b({ ...at, target, ownership });
  // @ts-expect-error the target is missing
  e2b({ ...at, role, ownership });
  // @ts-expect-error the ownership is missing
  e2b({ ...at, role, target });
  // @ts-expect-error the role is missing
  cube({ ...at, target, ownership });
  // @ts-expect-error the target is missing
  cube({ ...at, role, ownership });
  // @ts-expect-error the ownership is missing
  cube({ ...at, role, target });
  // @ts-expect-error the role use would reach the sandboxes of other tokens
  route({ ...v1, role, target, ownership: "none" }, handle);
  // @ts-expect-error only the sandbox's node knows the owner
  route({ ...v1, role, target: "local", ownership }, handle);

  const accepted = [
    route({ ...v1, ...complete }, handle).spec,
    e2b({ ...at, ...complete }),
    cube({ ...at, ...complete }),
  ];
  expect(accepted).toMatchObject([complete, complete, complete]);
});

test("a route whose path does not name its target is rejected when it is added", () => {
  const definition = { method: "get", path: "/x/{name}", role: "read", ownership: "none" } as const;
  expect(() => addRoute(new Hono<AppEnv>(), { ...definition, target: "sandbox" }, handle)).toThrow(
    "/x/{name} has the target sandbox, but no {id}",
  );
});

test("only these routes need no role", () => {
  // The routes of a volume's content only say that they are not served.
  expect(select(({ role }) => role === "open")).toEqual(OPEN_ROUTES);
});

test("the role read allows only GET, and POST requests that change nothing", () => {
  expect(select(({ method, role }) => method !== "get" && role === "read")).toEqual([
    "POST /cube/sandbox/preview",
    "POST /v1/resolve",
    "POST /v1/templates/{id}/render",
  ]);
});

test("the role use reaches only its own sandboxes, and starts new ones", () => {
  expect(select(({ role, ownership }) => role === "use" && ownership === "none")).toEqual([
    "DELETE /v1/networks/{name}",
    "GET /v1/images",
    // Its handler checks the owner of each sandbox.
    "GET /v1/nodes/{node}/sandbox-configs",
    "POST /cubeapi/sandboxes",
    "POST /e2b/sandboxes",
    "POST /v1/images/template",
    "POST /v1/networks",
    "POST /v1/networks/{name}/fork",
    "POST /v1/networks/{name}/pause",
    "POST /v1/networks/{name}/resume",
    "POST /v1/sandbox-batches",
    "POST /v1/sandboxes",
  ]);
});

test("the policy is that of the first matching route, and admin if it declares none", () => {
  const app = new Hono<AppEnv>();
  addRoute(app, { ...OPEN, method: "get", path: "/a/first" }, handle);
  addRoute(
    app,
    { method: "get", path: "/a/{id}", role: "write", target: "local", ownership: "none" },
    handle,
  );
  app.get("/undeclared", handle);
  const findPolicy = createFindPolicy(app);
  const roles = (method: string, ...paths: string[]) =>
    paths.map((path) => findPolicy(method, path).role);
  expect(roles("GET", "/a/first", "/a/other", "/undeclared")).toEqual(["open", "write", "admin"]);
  expect(roles("HEAD", "/a/other")).toEqual(["write"]);
  // These requests get 404 or 405.
  expect(roles("GET", "/a/other/", "/unknown")).toEqual(["open", "open"]);
  expect(roles("POST", "/a/other", "/unknown")).toEqual(["use", "use"]);
});

/** An application whose only token has the role use, and whose other nodes are unreachable. */
function withUseToken(remote = aNode()) {
  const token = { token_id: "mine", name: "mine", role: "use" } as AccessToken;
  const issued = {
    isRequired: () => true,
    find: () => token,
    isActive: () => true,
    used: () => undefined,
  };
  const forwardedTo: string[] = [];
  const relay: AppDeps["relay"] = {
    findNode: async (id) => (id === "sb-remote" ? `node of ${id}` : undefined),
    findVolumeNode: async (name) => `node of ${name}`,
    findSigner: async () => undefined,
    connect(nodeId) {
      forwardedTo.push(nodeId);
      return Promise.reject(new AppError("peer_unreachable"));
    },
  };
  const guests = {} as AppDeps["guests"];
  const { app, service } = httpFixture({ auth: { tokens: [], issued }, relay, guests });
  Object.assign(service.services.nodes, { get: () => remote });
  const send = async (method: string, path: string) => {
    const headers = { host: "localhost", authorization: "Bearer secret" };
    const incoming = new IncomingMessage(new Socket());
    const bindings = { incoming, outgoing: new ServerResponse(incoming) };
    const request = new Request(`http://localhost${path}`, { method, headers });
    const { status } = await app.fetch(request, bindings);
    // The application checks the token every second for as long as the response is open.
    bindings.outgoing.emit("close");
    return status;
  };
  return { send, service, forwardedTo };
}

const OWNED = ALL.filter(({ ownership }) => ownership === "sandbox");

test.each(OWNED.map((owned) => [label(owned), owned] as const))(
  "%s rejects the sandbox of another token, and goes to the node of a remote sandbox",
  async (_label, { method, path }) => {
    const { send, service, forwardedTo } = withUseToken();
    const foreign = { sandbox_id: "sb-foreign", name: "foreign", token_id: "theirs" };
    // A name that equals another sandbox's id must not lend its owner to that sandbox.
    const decoy = { sandbox_id: "sb-mine", name: "sb-foreign", token_id: "mine" };
    service.sandboxes.push({ ...aSandbox(), ...decoy }, { ...aSandbox(), ...foreign });
    for (const template of new Set([path, path.replace(/^\/(e2b|cubeapi)/, "$&/v2")])) {
      const to = (id: string) => template.replace("{id}", id).replace("{pid}", "1");
      for (const verb of method === "get" ? ["GET", "HEAD"] : [method.toUpperCase()]) {
        for (const id of ["sb-foreign", "foreign", "%66oreign"]) {
          expect([verb, id, await send(verb, to(id))]).toEqual([verb, id, 403]);
        }
        await send(verb, to("sb-remote"));
        expect(forwardedTo.splice(0)).toEqual(["node of sb-remote"]);
      }
    }
  },
);

test("listeners find uploads by method and path, also those of the page", () => {
  const ui = Object.assign(new Hono(), { uploadPaths: ["/sandboxes/:id/files"] });
  const { findPolicy } = httpFixture({ ui }).app;
  expect(findPolicy("PUT", "/v1/sandboxes/a/files").upload).toBeDefined();
  expect(findPolicy("POST", "/v1/sandboxes/a/processes/1/input").upload?.interactive).toBe(true);
  expect(findPolicy("POST", "/ui/sandboxes/a/files").upload).toBeDefined();
  expect(findPolicy("DELETE", "/v1/sandboxes/a/files").upload).toBeUndefined();
  expect(findPolicy("POST", "/ui/sandboxes/a/files/remove")).toEqual({ ...OPEN, target: "page" });
});

test.each(["network", "egress"])(
  "a change of %s rules goes to no node that would replace them",
  async (part) => {
    const { send, forwardedTo } = withUseToken(aNode({ record_level: 4 }));
    expect(await send("PUT", `/v1/sandboxes/sb-remote/${part}`)).toBe(409);
    expect(forwardedTo).toEqual([]);
  },
);
