/** The routes that are also served over a WebSocket. `npm run docs` writes this file. */
export const INTERACTIVE_ROUTES: readonly string[] = [
  "POST /v1/sandboxes/{id}/processes/attachment/input",
  "POST /v1/sandboxes/{id}/processes/{pid}/input",
  "POST /v1/sandboxes/{id}/lease",
  "POST /v1/sandboxes/{id}/ports/{port}",
  "POST /v1/sandboxes/{id}/folder",
  "POST /v1/sandboxes/{id}/volume-server",
];
