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
