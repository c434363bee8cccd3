/** The routes of all four APIs, as `METHOD /path/{parameter}`. */
import { CUBE_API_ROUTES } from "../../src/daemon/http/cube-api/cube-api.ts";
import { CUBE_ROUTES } from "../../src/daemon/http/cube/cube.ts";
import { E2B_ROUTES } from "../../src/daemon/http/e2b/e2b.ts";
import { ROUTES } from "../../src/daemon/http/v1/all.ts";

export const SERVED_ROUTES = [
  ...ROUTES.map(({ spec }) => spec),
  ...E2B_ROUTES.map((route) => ({ ...route, path: `/e2b${route.path}` })),
  ...CUBE_API_ROUTES.map((route) => ({ ...route, path: `/cubeapi${route.path}` })),
  ...CUBE_ROUTES,
].map(({ method, path }) => `${method.toUpperCase()} ${path}`);

/** Routes that show nothing, or that check a secret of their own. */
export const OPEN_ROUTES = [
  "GET /cube/ca/{filename}",
  "GET /cube/template/artifact/download",
  "GET /cubeapi/health",
  "GET /e2b/health",
  "GET /healthz",
  "GET /metrics",
  "GET /readyz",
  "GET /v1/artifacts/{id}/content",
  "GET /v1/openapi.json",
  "PUT /e2b/uploads/{node}",
];
