import { afterEach, expect, test } from "vitest";
import { listPages, testPages } from "./pages.ts";

// This guide runs last, because it leaves the hosts as a cluster with HTTPS.
const PRODUCTION = "docs/guides/production.md";

// The guide to ssh needs an image of its own, and runs in ssh.test.ts.
const getHosts = testPages(3, [
  ...listPages("docs/guides").filter(
    (path) => path !== "docs/guides/ssh.md" && path !== PRODUCTION,
  ),
  PRODUCTION,
]);

// The guide to production begins without secrets, whose key its backup would lack.
afterEach(async () => {
  const command = "templatecenter secret list -q | xargs -r templatecenter secret delete";
  const { exitCode, output } = await getHosts().run(command);
  expect(exitCode, output).toBe(0);
});

test("the agent's requests have reached the server with the first key, and then with the second", () => {
  const requests = getHosts().web.seen.filter(({ url }) => url === "/v1/models");
  expect(requests.map(({ headers }) => headers.authorization)).toEqual([
    "Bearer sk-example-first",
    "Bearer sk-example-second",
    "Bearer sk-example-second",
  ]);
});
