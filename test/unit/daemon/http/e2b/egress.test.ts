import { expect, test } from "vitest";
import { createSchema, toRunRequest } from "../../../../../src/daemon/http/e2b/create-request.ts";

const translate = (network: object) =>
  toRunRequest(
    createSchema.parse({ templateID: "web", allow_internet_access: false, network }),
    "web",
  );

test("E2B's exact host comes first, then its longest wildcard, and neither grants access", () => {
  const { egress, network } = translate({
    rules: { "*.test": [], "*.a.test": [], "b.test": [] },
    egressProxy: { address: "proxy.test:1080", username: "me", password: "a@b" },
  });
  expect(egress?.rules?.map(({ host }) => host)).toEqual(["b.test", "*.a.test", "*.test"]);
  expect([egress?.proxy?.url, network?.allow_out]).toEqual([
    "socks5://me:a%40b@proxy.test:1080",
    undefined,
  ]);
});

test("CubeSandbox's rules open their hosts, and deny the other requests to them", () => {
  const inject = [{ header: "Authorization", secret: "$&1", format: "Bearer ${SECRET}" }];
  expect(
    translate({
      rules: [
        { name: "api", match: { sni: "a.test", method: ["GET"] }, action: { allow: true, inject } },
      ],
    }),
  ).toMatchObject({
    network: { allow_out: ["a.test"] },
    egress: {
      rules: [
        {
          action: "allow",
          host: "a.test",
          methods: ["GET"],
          headers: { Authorization: "Bearer $&1" },
          hidden_values: ["$&1"],
        },
        { action: "deny", host: "a.test" },
      ],
    },
  });
});

test.each([{ Host: "b.test" }, { A: "1\r\nB: 2" }, { A: "${e2b.identity.tokens.a}" }])(
  "refuses the headers %j",
  (headers) => {
    expect(() => translate({ rules: { "a.test": [{ transform: { headers } }] } })).toThrow(/rules/);
  },
);
