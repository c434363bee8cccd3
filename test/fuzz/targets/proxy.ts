/** The first bytes of a guest's connection to the proxy, the paths of its requests, and HTTP rules. */
import assert from "node:assert/strict";
import { readGreeting } from "../../../src/daemon/proxy/greeting.ts";
import {
  formatHttpRule,
  httpRuleSchema,
  isAppError,
  parseHttpRule,
  splitHttpRule,
} from "../../../src/domain/index.ts";
import { findRule } from "../../../src/daemon/proxy/http-rules.ts";
import { RequestPath, toByteString } from "../../../src/daemon/proxy/path-matching.ts";
import { type Target, shortText } from "../target.ts";

const sized = (width: number, ...parts: (Buffer | number[] | string)[]): Buffer => {
  const [length, body] = [
    Buffer.alloc(width),
    Buffer.concat(parts.map((part) => Buffer.from(part))),
  ];
  length.writeUIntBE(body.length, 0, width);
  return Buffer.concat([length, body]);
};

const extensions = sized(
  2,
  [0, 0],
  sized(2, sized(2, [0], sized(2, "api.example.com"))),
  [0, 16],
  sized(2, sized(2, sized(1, "h2"))),
);
const hello = sized(3, Buffer.alloc(34, 3), sized(1), sized(2, [19, 1]), sized(1, [0]), extensions);

export const proxy: Target = () => ({
  greeting: {
    samples: [
      Buffer.from([22, 3, 1, ...sized(2, [1], hello)]),
      Buffer.from("GET / HTTP/1.1\r\nHost: a.test:80\r\n\r\n"),
    ],
    read({ bytes }) {
      const host = readGreeting(Buffer.from(bytes))?.host;
      // The name becomes part of a certificate, and of a request to an upstream proxy.
      assert.match(host ?? "a", /^[a-z\d_.-]{1,254}$/);
      return host;
    },
  },
  path: shortText(
    (text) => {
      const path = toByteString(`/${text}`);
      const read = new RequestPath(path);
      for (const pattern of ["/v1/*", "/v1/*/c", "/*.git/*", "/v1/a%2Fb"])
        assert.ok(!read.mustMatch(pattern) || read.mayMatch(pattern), pattern);
      // No ending takes a request out of a denial, if a server that normalizes nothing sees it there.
      assert.ok(findRule([{ action: "deny", path: "/admin/*" }], "GET", `/admin${path}`));
      return findRule([{ action: "allow", path: "/v1/*" }], "GET", path);
    },
    ["v1/a%2Fb/../c;d", "v1/a/b//%252e%252e/a.git\\b%00"],
  ),
  rule: shortText(
    (text) => {
      let rule;
      try {
        rule = parseHttpRule(text);
      } catch (error) {
        assert.ok(isAppError(error, "invalid_request"));
        return undefined;
      }
      const { headers: _headers, ...scope } = rule;
      assert.deepEqual(splitHttpRule(formatHttpRule(scope)), scope);
      // The daemon refuses only what is too long.
      for (const { code } of httpRuleSchema.safeParse(rule).error?.issues ?? [])
        assert.equal(code, "too_big");
      const { path = "/" } = rule;
      assert.ok(new RequestPath(toByteString(path.replaceAll("*", "x"))).mayMatch(path));
      return rule;
    },
    [
      "deny POST,put https://*.example.com:8443/*/git-receive-pack",
      "allow a.test/v1/* X-Key: k ${secrets.KEY}",
    ],
  ),
});
