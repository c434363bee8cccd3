/** Which spellings of a path a denial and an allowance cover. */
import { expect, test } from "vitest";
import { RequestPath, toByteString } from "../../../../src/daemon/proxy/path-matching.ts";

function compare(pattern: string, path: string) {
  const read = new RequestPath(toByteString(path));
  return { denied: read.mayMatch(pattern), allowed: read.mustMatch(pattern) };
}

test.each([
  ["/@acme/*", "/@acme%2ftool"],
  ["/@acme/*", "/%40acme/tool"],
  ["/@acme/*.tgz", "/@acme%2Ftool/-/tool.tgz"],
  ["/~me", "/%7Eme"],
  ["/%7eme", "/~me"],
  ["/café", "/caf%C3%a9"],
  ["/caf%C3%A9", "/café"],
  ["/a%2Fb", "/a%2fb"],
  ["/*/a%2Fb", "/x/a%2fb"],
  ["/v1/*", "/v1/a/../b"],
  ["/v1/*", "/v1//a;b=c/./100%25%20d%3F"],
  ["/a;v=1", "/a;v=1"],
  ["/to/https://*", "/to/https://a.test/"],
  ["/*/git-receive-pack", "/team/app.git/git-receive-pack"],
  ["/a*b*c", "/abc"],
  ["/a%2A", "/a*"],
])("both kinds of rule for %s cover %s", (pattern, path) => {
  expect(compare(pattern, path)).toEqual({ denied: true, allowed: true });
});

test.each([
  ...[
    ...["/billing/", "/Billing", "/billing//", "//billing", "/./billing", "/billing/."],
    ...["/x/../billing", "/x/%2e%2E/billing", "/x/..;/billing", "/x\\..\\billing", "/billing;a=b"],
    ...["/%2562illing", "/billing%2f", "/billing%00.png", "/billing%3Fa", "//a.test/billing"],
    ...["/x/a%2fb/../../billing", "/x//../../billing"],
  ].map((path) => ["/billing", path]),
  ["/billing/", "/billing"],
  ["/billing/*", "/billing"],
  ["/open/*", "/open/../closed"],
  ["/open/*", "/closed/../open/a"],
  ["/open/*", "/open/a%2fb/../../closed"],
  ["/open/*", "/open/%252e%252e/closed"],
  ["/café", "/CAFE%CC%81"],
  ["/projects/*/cache", "/projects/group%2Fcache"],
  ["/*/git-receive-pack", "/app.git/GIT-receive-pack/"],
])("only a denial of %s covers %s", (pattern, path) => {
  expect(compare(pattern, path)).toEqual({ denied: true, allowed: false });
});

test.each([
  ["/billing", "/billing/2026"],
  ["/billing", "/billings"],
  ["/second.git/*", "/first.git/info/refs"],
  ["/*/git-receive-pack", "/app.git/git-upload-pack"],
  ["/a;v=1", "/a"],
  ["/*;debug", "/a"],
  ["/a%2A", "/ab"],
  ["/ab*ba", "/aba"],
  ["/", "/a"],
])("no rule for %s covers %s", (pattern, path) => {
  expect(compare(pattern, path)).toEqual({ denied: false, allowed: false });
});

test("a path with too many readings falls under every denial and no allowance", () => {
  const path = `/v1/%${"25".repeat(100)}41`;
  expect([compare("/other", path).denied, compare("/v1/*", path).allowed]).toEqual([true, false]);
});

test("a pattern with many wildcards takes no choice back", () => {
  // A matcher that backtracks would try more choices than there are atoms.
  expect(compare(`/${"*a".repeat(500)}*b*`, `/${"a".repeat(16_000)}`)).toEqual({
    denied: false,
    allowed: false,
  });
});
