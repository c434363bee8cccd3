import { expect, test } from "vitest";
import { scaled } from "../support/time-scale.ts";
import { checkPage, listPages, useHosts } from "./pages.ts";

// This guide runs last, because it leaves the hosts as a cluster with HTTPS.
const PRODUCTION = "docs/guides/production.md";
// This guide needs an image of its own, and runs in ssh.test.ts.
const SSH = "docs/guides/ssh.md";
const DELETE_SECRETS = "templatecenter secret list -q | xargs -r templatecenter secret delete";

const getHosts = useHosts(3);

test(
  "the guides' commands print what the guides show",
  { timeout: scaled(1_200_000) },
  async () => {
    const hosts = getHosts();
    for (const path of listPages("docs/guides")) {
      if (path === PRODUCTION || path === SSH) continue;
      await checkPage(hosts, path);
      // The guide to production begins without secrets, whose key its backup would lack.
      const { exitCode, output } = await hosts.run(DELETE_SECRETS);
      expect(exitCode, output).toBe(0);
    }
    // The agent's requests have reached the server with the first key, and then with the second.
    const requests = hosts.web.seen.filter(({ url }) => url === "/v1/models");
    expect(requests.map(({ headers }) => headers.authorization)).toEqual([
      "Bearer sk-example-first",
      "Bearer sk-example-second",
      "Bearer sk-example-second",
    ]);
    await checkPage(hosts, PRODUCTION);
  },
);
